package check

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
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
	}{{"/readyz", "", 200}, {"/metrics", "", 200}, {"/api/v1/overview", "", 401}, {"/api/v1/overview", password, 200}} {
		request, err := http.NewRequest(http.MethodGet, "http://"+broker.http+look.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if look.password != "" {
			request.SetBasicAuth("admin", look.password)
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != look.status {
			t.Errorf("%s: %d", look.path, response.StatusCode)
		}
	}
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
