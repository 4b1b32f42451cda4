package check

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
)

func secret(release rendered, name string) map[string][]byte {
	return parse[struct{ Data map[string][]byte }](release.objects["Secret "+name]).Data
}

// mounted writes the Secrets of the pod to a directory, and returns the flags that make the broker read them there.
func mounted(t *testing.T, release rendered) []string {
	t.Helper()
	pod := parse[workload](release.only(t, "StatefulSet")).Spec.Template.Spec
	directory, text := t.TempDir(), read(t, settings(t, release))
	if err := os.Chmod(directory, 0o755); err != nil {
		t.Fatal(err)
	}
	var flags []string
	for _, volume := range pod.Volumes {
		for _, mount := range pod.Containers[0].VolumeMounts {
			for _, item := range volume.Secret.Items {
				before, _, isRead := strings.Cut(text, ` = "`+mount.MountPath+"/"+item.Path+`"`)
				if mount.Name != volume.Name || !isRead {
					continue
				}
				path := filepath.Join(directory, item.Path)
				if err := os.WriteFile(path, secret(release, volume.Secret.SecretName)[item.Key], 0o644); err != nil {
					t.Fatal(err)
				}
				flags = append(flags, "--set", before[strings.LastIndex(before, "\n")+1:]+"="+path)
			}
		}
	}
	return flags
}

const httpHost = "events-anabranch-http.streams.svc.cluster.local"

// statusOf asks the HTTP port as the ServiceMonitor would: by the scheme of the probes, and trusting the release's CA.
func statusOf(t *testing.T, release rendered, broker running, path, user, password string) int {
	t.Helper()
	scheme := parse[workload](release.only(t, "StatefulSet")).Spec.Template.Spec.Containers[0].ReadinessProbe.HTTPGet.Scheme
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(secret(release, "events-anabranch-tls")["ca.crt"])
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: httpHost}}}
	request, err := http.NewRequest(http.MethodGet, strings.ToLower(scheme)+"://"+broker.http+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	if password != "" {
		request.SetBasicAuth(user, password)
	}
	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	return response.StatusCode
}

// runProbes runs the kubelet's probes and the command of `helm test` against a broker that needs logins.
func runProbes(t *testing.T, release rendered, broker running) {
	t.Helper()
	one := parse[workload](release.only(t, "StatefulSet")).Spec.Template.Spec.Containers[0]
	for _, probe := range []*probe{one.StartupProbe, one.ReadinessProbe, one.LivenessProbe} {
		status := statusOf(t, release, broker, probe.HTTPGet.Path, "", "")
		if status != 200 || probe.HTTPGet.Scheme != one.ReadinessProbe.HTTPGet.Scheme {
			t.Errorf("%+v: %d", probe.HTTPGet, status)
		}
	}
	ca := written(t, string(secret(release, "events-anabranch-tls")["ca.crt"]))
	here := strings.NewReplacer(httpHost+":9099", broker.http, "/etc/anabranch-tls/ca.crt", ca)
	test := exec.Command(binary(t))
	client := parse[struct{ Spec podSpec }](release.only(t, "Pod")).Spec.Containers[0]
	for _, word := range client.Command[1:] {
		test.Args = append(test.Args, here.Replace(word))
	}
	for _, variable := range client.Env {
		test.Env = append(test.Env, variable.Name+"="+here.Replace(variable.Value))
	}
	if out, err := test.CombinedOutput(); err != nil {
		t.Errorf("%v: %v: %s", test.Args, err, out)
	}
}

func TestNothingIsExposedWithoutADecision(t *testing.T) {
	for _, values := range []string{
		"upstream: {" + inFront + ", auth: relay, configSecret: {name: login}}",
		"http: {ingress: {enabled: true, host: a.example}}",
		"external: {enabled: true, advertise: 'a.example:9094'}",
	} {
		if _, err := renderText(t, "{"+values+"}"); err == nil || !strings.Contains(err.Error(), "needs security.enabled: true") {
			t.Errorf("%s: %v", values, err)
		}
		mustRender(t, "{security: {enabled: false}, "+values+"}")
		mustRender(t, "{security: {enabled: true}, "+values+"}")
	}
}

func TestPrometheusLogsInUnlessTheMetricsAreOpened(t *testing.T) {
	for values, hasTLS := range map[string]bool{
		"security: {enabled: true}": true,
		"security: {enabled: false}, upstream: {" + inFront + ", auth: relay, configSecret: {name: login}}": false,
	} {
		undecided := values + ", metrics: {serviceMonitor: {enabled: true}}"
		if _, err := renderText(t, "{"+undecided+"}"); err == nil || !strings.Contains(err.Error(), "loginSecret") {
			t.Errorf("%s: %v", values, err)
		}
		mustRender(t, "{"+undecided+", settings: {admin.metrics.open: true}}")
		release := mustRender(t, "{"+values+", metrics: {serviceMonitor: {enabled: true, loginSecret: scraper}}}")
		monitor := release.only(t, "ServiceMonitor")
		if !strings.Contains(monitor, `password: {name: "scraper"`) || strings.Contains(monitor, "serverName: "+httpHost) != hasTLS {
			t.Errorf("%s:\n%s", values, monitor)
		}
	}
}

func TestTheHTTPPortIsOpenToNoMorePodsThanTheKafkaPort(t *testing.T) {
	const team = "[{podSelector: {matchLabels: {team: shop}}}]"
	for httpFrom, isSame := range map[string]bool{"[]": true, "[{podSelector: {}}]": false} {
		release := mustRender(t, "{networkPolicy: {enabled: true, kafkaFrom: "+team+", httpFrom: "+httpFrom+"}}")
		rules := parse[struct {
			Spec struct{ Ingress []struct{ From []any } }
		}](release.only(t, "NetworkPolicy")).Spec.Ingress
		if reflect.DeepEqual(rules[0].From, rules[1].From) != isSame || !reflect.DeepEqual(rules[0].From[0], rules[1].From[0]) {
			t.Errorf("%s: %v", httpFrom, rules)
		}
	}
}

func TestAProxyCanEndTheConsolesTLS(t *testing.T) {
	const values = "security: {enabled: true}, http: {ingress: {enabled: true, host: a.example}}"
	for settings, hasTLS := range map[string]bool{"{}": true, "{admin.tls: false}": false} {
		release := mustRender(t, "{"+values+", settings: "+settings+"}")
		for _, kind := range []string{"Ingress", "StatefulSet"} {
			if strings.Contains(release.only(t, kind), "HTTPS") != hasTLS {
				t.Errorf("%s:\n%s", settings, release.only(t, kind))
			}
		}
	}
}

func TestOneValueSecuresTheBroker(t *testing.T) {
	values := map[string]any{"security": map[string]any{"enabled": true}, "metrics": cases(t)["secure"]["metrics"]}
	release, err := render(loadChart(t), "events", values)
	if err != nil {
		t.Fatal(err)
	}
	broker := startedAt(t, release, "CLUSTER://127.0.0.1:0", mounted(t, release)...)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(secret(release, "events-anabranch-tls")["ca.crt"])
	for _, name := range []string{"events-anabranch.streams", "events-anabranch.streams.svc.cluster.local"} {
		connection, err := tls.Dial("tcp", broker.kafka, &tls.Config{RootCAs: roots, ServerName: name})
		if err != nil {
			t.Fatal(err)
		}
		connection.Close()
	}
	password := string(secret(release, "events-anabranch-admin")["password"])
	for _, look := range []struct {
		path, password string
		status         int
	}{{"/metrics", "", 401}, {"/metrics", password, 200}, {"/api/v1/overview", "", 401}, {"/api/v1/overview", password, 200}} {
		if status := statusOf(t, release, broker, look.path, "admin", look.password); status != look.status {
			t.Errorf("%s: %d", look.path, status)
		}
	}
	runProbes(t, release, broker)
	if strings.Contains(release.notes, password) || strings.Contains(release.notes, "WARNING") {
		t.Errorf("the notes are\n%s", release.notes)
	}
}

func TestAnUpgradeKeepsThePasswordAndTheCA(t *testing.T) {
	installed, err := render(loadChart(t), "events", cases(t)["secure"])
	if err != nil {
		t.Fatal(err)
	}
	inCluster := func(found *chart.Chart, values chartutil.Values) (map[string]string, error) {
		return engine.RenderWithClientProvider(found, values, cluster{release: installed})
	}
	for _, host := range []string{"[2001:db8::1]", "kafka.example.com"} {
		values := cases(t)["secure"]
		values["external"].(map[string]any)["advertise"] = host + ":9094"
		upgraded, err := renderBy(inCluster, loadChart(t), "events", values)
		if err != nil {
			t.Fatal(err)
		}
		before, after := secret(installed, "events-anabranch-tls"), secret(upgraded, "events-anabranch-tls")
		if !reflect.DeepEqual(secret(installed, "events-anabranch-admin"), secret(upgraded, "events-anabranch-admin")) {
			t.Error("the password has changed")
		}
		if isKept := reflect.DeepEqual(before, after); isKept != strings.HasPrefix(host, "[") {
			t.Errorf("%s: the certificate is kept: %v", host, isKept)
		}
		pair, err := tls.X509KeyPair(after["tls.crt"], after["tls.key"])
		if err != nil {
			t.Fatal(err)
		}
		certificate, err := x509.ParseCertificate(pair.Certificate[0])
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(before["ca.crt"])
		if _, err := certificate.Verify(x509.VerifyOptions{Roots: roots, DNSName: host}); err != nil {
			t.Errorf("%s: %v", host, err)
		}
	}
}
