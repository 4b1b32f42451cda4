// TLS and SASL for each library. The build for the oldest versions leaves this file out.

package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"

	"github.com/IBM/sarama"
	kafka "github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	segmentioPlain "github.com/segmentio/kafka-go/sasl/plain"
	segmentioScram "github.com/segmentio/kafka-go/sasl/scram"
	"github.com/twmb/franz-go/pkg/kgo"
	franzOauth "github.com/twmb/franz-go/pkg/sasl/oauth"
	franzPlain "github.com/twmb/franz-go/pkg/sasl/plain"
	franzScram "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"
)

func init() {
	secureFranz = franzOptions
	secureSarama = configureSarama
	secureSegmentio = func(s *security, dialer *kafka.Dialer) {
		dialer.TLS, dialer.SASLMechanism = s.tls(), segmentioMechanism(s)
	}
}

// must ends the driver at an error in the runner's own files.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (s *security) tls() *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(s.CA)))
	if s.Certificate != "" {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(s.Certificate, s.Key))}
	}
	return config
}

func franzOptions(s *security) []kgo.Opt {
	options := []kgo.Opt{kgo.DialTLSConfig(s.tls())}
	switch s.Mechanism {
	case "PLAIN":
		return append(options, kgo.SASL(franzPlain.Auth{User: s.User, Pass: s.Password}.AsMechanism()))
	case "SCRAM-SHA-256":
		return append(options, kgo.SASL(franzScram.Auth{User: s.User, Pass: s.Password}.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		return append(options, kgo.SASL(franzScram.Auth{User: s.User, Pass: s.Password}.AsSha512Mechanism()))
	case "OAUTHBEARER":
		return append(options, kgo.SASL(franzOauth.Auth{Token: s.Token}.AsMechanism()))
	}
	return options
}

func segmentioMechanism(s *security) sasl.Mechanism {
	switch s.Mechanism {
	case "PLAIN":
		return segmentioPlain.Mechanism{Username: s.User, Password: s.Password}
	case "SCRAM-SHA-256":
		return must(segmentioScram.Mechanism(segmentioScram.SHA256, s.User, s.Password))
	case "SCRAM-SHA-512":
		return must(segmentioScram.Mechanism(segmentioScram.SHA512, s.User, s.Password))
	}
	return nil
}

// saramaScram is the adapter that sarama leaves to the application.
type saramaScram struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (c *saramaScram) Begin(user, password, actsAs string) error {
	client, err := c.hash.NewClient(user, password, actsAs)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

// saramaToken provides one token.
type saramaToken string

func (t saramaToken) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

func configureSarama(s *security, config *sarama.Config) {
	config.Net.TLS.Enable, config.Net.TLS.Config = true, s.tls()
	login := &config.Net.SASL
	login.Enable, login.User, login.Password = s.Mechanism != "", s.User, s.Password
	login.Mechanism = sarama.SASLMechanism(s.Mechanism)
	login.TokenProvider = saramaToken(s.Token)
	hash := map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}[s.Mechanism]
	login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaScram{hash: hash} }
}
