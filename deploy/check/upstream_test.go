package check

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chartutil"
)

// The chart in upstream mode. A broker on its own log stands in for Kafka.

const (
	inFront  = "bootstrap: ['kafka:9092']"
	firstPod = "events-anabranch-0.events-anabranch-headless.streams.svc.cluster.local"
)

func renderText(t *testing.T, text string) (rendered, error) {
	t.Helper()
	values, err := chartutil.ReadValues([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return render(loadChart(t), "events", values)
}

func mustRender(t *testing.T, text string) rendered {
	t.Helper()
	release, err := renderText(t, text)
	if err != nil {
		t.Fatal(err)
	}
	return release
}

// inFrontOf returns values with `kafka` as the upstream cluster; `upstream` and `others` are further YAML members.
func inFrontOf(kafka running, upstream, others string) string {
	return fmt.Sprintf("{upstream: {bootstrap: [%q], %s}, %s}", kafka.kafka, upstream, others)
}

// fetch returns the status and body of a GET that names `host`.
func fetch(t *testing.T, broker running, host, path string) (int, string) {
	t.Helper()
	request, err := http.NewRequest(http.MethodGet, "http://"+broker.http+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Host = host
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(body)
}

// written returns the path of a new file that the pod's user can read.
func written(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestUpstreamMistakesAreRejected(t *testing.T) {
	for _, one := range []struct{ upstream, others, part string }{
		{"shards: 2", "", "need upstream.bootstrap"},
		{"bootstrap: [kafka]", "", "bootstrap"},
		{inFront + ", shards: 8", "", "8 ports from kafka.port (9092) and as many from http.port (9099)"},
		{inFront + ", shards: 3", "http: {port: 9090}", "without overlap"},
		{inFront + ", shards: 3", "http: {port: 65534}", "up to 65535"},
		{inFront + ", name: a.b", "", "name"},
		{inFront + ", cache: {memory: 8Mi}", "", "at least 16Mi"},
		{inFront, "resources: {limits: {memory: 1Ei}}", `"1Ei"`},
		{inFront, "kafka: {advertise: 'a:1'}", "each pod advertises its own"},
		{inFront, "external: {enabled: true, advertise: 'a:1'}", "each pod advertises its own"},
		{inFront, "persistence: {existingClaim: old}", "existingClaim has no use"},
		{inFront + ", shards: 1", "replicas: 2, http: {ingress: {enabled: true, host: a.example}}", "owner and its standbys"},
		{inFront + ", auth: service", "replicas: 2, security: {enabled: true}, http: {ingress: {enabled: true, host: a.example, tlsSecret: a}}", "holds at one pod"},
		{inFront + ", auth: relay, configSecret: {name: a}", "replicas: 2, security: {enabled: true}, http: {ingress: {enabled: true, host: a.example}}", "holds at one pod"},
		{inFront, "settings: {node.id: 7}", "the chart sets it"},
		{"", "settings: {upstream: 'kafka:9092'}", "the chart sets it"},
		{inFront, "keda: {consumers: [{deployment: a, group: a, min: 0, max: 2}]}", "min of at least 1"},
		{inFront + ", configSecret: {name: login}", "", "the service account's rights"},
		{inFront + ", auth: none", "security: {enabled: true}", "security.enabled needs upstream.auth"},
		{inFront + ", auth: service", "", "needs security.enabled"},
		{inFront + ", auth: relay", "", "needs upstream.configSecret"},
		{inFront + ", auth: relay, configSecret: {name: a}", "security: {enabled: true, usersSecret: b}", "Kafka has the users"},
	} {
		text := fmt.Sprintf("{upstream: {%s}, %s}", one.upstream, one.others)
		if _, err := renderText(t, text); err == nil || !strings.Contains(err.Error(), one.part) {
			t.Errorf("%s: %v", text, err)
		}
	}
	mustRender(t, "{upstream: {"+inFront+"}, replicas: 2, security: {enabled: false}, http: {ingress: {enabled: true, host: a.example}}}")
	mustRender(t, "{upstream: {"+inFront+", shards: 7}}")
	mustRender(t, "{upstream: {"+inFront+", shards: 256}, http: {port: 65280}}")
}

func TestEveryShardIsReachedAndScraped(t *testing.T) {
	release := mustRender(t, read(t, folder+"/ci/upstream-values.yaml"))
	ports := map[string]int{}
	for _, port := range parse[workload](release.only(t, "StatefulSet")).Spec.Template.Spec.Containers[0].Ports {
		ports[port.Name] = port.ContainerPort
	}
	kafka, web := map[string]int{"kafka": 9092, "kafka-1": 9093}, map[string]int{"http": 9099, "http-1": 9100}
	all := maps.Clone(kafka)
	maps.Copy(all, web)
	if !maps.Equal(ports, all) {
		t.Errorf("the container has %v", ports)
	}
	for name, wanted := range map[string]map[string]int{"": kafka, "-headless": kafka, "-http": web} {
		found := map[string]int{}
		for _, port := range parse[service](release.objects["Service events-anabranch"+name]).Spec.Ports {
			found[port.TargetPort] = port.Port
		}
		if !maps.Equal(found, wanted) {
			t.Errorf("Service events-anabranch%s has %v", name, found)
		}
	}
	for name := range all {
		if !strings.Contains(release.only(t, "NetworkPolicy"), "{port: "+name+",") {
			t.Errorf("the NetworkPolicy closes %s", name)
		}
	}
	for name := range web {
		if !strings.Contains(release.only(t, "ServiceMonitor"), "- port: "+name+"\n") {
			t.Errorf("%s is not scraped", name)
		}
	}
}

func TestNodesHaveNoClaimAndAreSpread(t *testing.T) {
	type selector struct{ MatchLabels map[string]string }
	release := mustRender(t, read(t, folder+"/ci/upstream-values.yaml"))
	text := release.only(t, "StatefulSet")
	set := parse[workload](text).Spec
	if len(set.VolumeClaimTemplates) > 0 || !strings.Contains(text, "emptyDir") {
		t.Errorf("the pods have a claim:\n%s", text)
	}
	budget := parse[struct{ Spec struct{ Selector selector } }](release.only(t, "PodDisruptionBudget")).Spec
	spread := parse[struct {
		Spec struct {
			Template struct {
				Spec struct {
					TopologySpreadConstraints []struct{ LabelSelector selector }
				}
			}
		}
	}](text).Spec.Template.Spec.TopologySpreadConstraints
	for _, one := range []selector{budget.Selector, spread[0].LabelSelector, spread[1].LabelSelector} {
		if !selects(one.MatchLabels, set.Template.Metadata.Labels) {
			t.Errorf("%v does not select the pods", one)
		}
	}
}

func TestScalingRestartsNoPod(t *testing.T) {
	template := func(replicas int) any {
		release := mustRender(t, fmt.Sprintf("{replicas: %d, upstream: {%s}}", replicas, inFront))
		return parse[object](release.only(t, "StatefulSet")).Spec["template"]
	}
	if !reflect.DeepEqual(template(1), template(5)) {
		t.Error("the pod template depends on the number of replicas")
	}
}

func TestTheCacheIsAddedToTheResources(t *testing.T) {
	for resources, wanted := range map[string][3]string{
		"{}": {"2560Mi", "3584Mi", "8Gi"},
		"{requests: {memory: 500M, ephemeral-storage: 9Gi}, limits: {memory: 1.5Gi}}": {"2525Mi", "3584Mi", "9Gi"},
		"{requests: {memory: 1073741824}, limits: null}":                              {"3072Mi", "", "8Gi"},
		"null": {"", "", "8Gi"},
	} {
		release := mustRender(t, "{upstream: {"+inFront+", cache: {memory: 2Gi}}, resources: "+resources+"}")
		all := parse[workload](release.only(t, "StatefulSet")).Spec.Template.Spec.Containers[0].Resources
		if found := [3]string{all["requests"]["memory"], all["limits"]["memory"], all["requests"]["ephemeral-storage"]}; found != wanted {
			t.Errorf("%s: %v", resources, all)
		}
	}
}

func TestOwnerAndStandbyPassTheirProbes(t *testing.T) {
	checkTwoPods(t, "shards: 1", "anabranch_upstream_owner 0")
}

func TestPodsShareTheWorkByDefault(t *testing.T) {
	checkTwoPods(t, "", "anabranch_upstream_owner 1")
}

func checkTwoPods(t *testing.T, upstream, roleOfSecond string) {
	t.Helper()
	kafka := started(t, mustRender(t, "{}"), "--advertise", "none")
	release := mustRender(t, inFrontOf(kafka, upstream, "replicas: 2"))
	first := started(t, release)
	second := started(t, release, "--advertise", strings.Replace(firstPod, "-0.", "-1.", 1)+":9092")
	one := parse[workload](release.only(t, "StatefulSet")).Spec.Template.Spec.Containers[0]
	for node, role := range map[running]string{first: "anabranch_upstream_owner 1", second: roleOfSecond} {
		for _, probe := range []*probe{one.StartupProbe, one.ReadinessProbe, one.LivenessProbe} {
			if status, body := fetch(t, node, "10.42.0.7:9099", probe.HTTPGet.Path); status != 200 {
				t.Errorf("%s: %s: %d %s", role, probe.HTTPGet.Path, status, body)
			}
		}
		if _, metrics := fetch(t, node, "10.42.0.7:9099", "/metrics"); !strings.Contains(metrics, "\n"+role+"\n") {
			t.Errorf("no %s in\n%s", role, metrics)
		}
	}
	// Other consoles link to a pod's by its own name.
	for _, host := range []string{firstPod, "events-anabranch-http.streams"} {
		if status, body := fetch(t, first, host+":9099", "/api/v1/broker"); status != 200 || !strings.Contains(body, `"advertised":"`+firstPod+`:9092"`) {
			t.Errorf("%s: %d %s", host, status, body)
		}
	}
}

// nodeLogin is what the Secret of upstream.configSecret holds.
const nodeLogin = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=node\nsasl.password=sesame-sesame\n"

func TestNodesStartInFrontOfASecuredKafka(t *testing.T) {
	kafka := startedAt(t, mustRender(t, "{}"), "SASL_PLAINTEXT://127.0.0.1:0", "--advertise", "none",
		"--set", "sasl.enabled.mechanisms=PLAIN", "--set", "sasl.initial.users.file="+written(t, "node=sesame-sesame\n"))
	login := written(t, nodeLogin)
	for name, one := range map[string]struct {
		auth   string
		hasTLS bool
		// The status for Kafka's user.
		status int
	}{"plain": {"relay", false, 200}, "relay": {"relay", true, 200}, "service": {"service", true, 401}} {
		upstream := fmt.Sprintf("name: %s, auth: %s, configSecret: {name: login}", name, one.auth)
		release := mustRender(t, inFrontOf(kafka, upstream, fmt.Sprintf("security: {enabled: %v}", one.hasTLS)))
		if !strings.Contains(read(t, settings(t, release)), `"upstream.config" = "/etc/anabranch-upstream/client.properties"`) ||
			!strings.Contains(release.only(t, "StatefulSet"), "mountPath: /etc/anabranch-upstream,") {
			t.Errorf("%s: the node does not read the Secret", name)
		}
		flags := append(mounted(t, release), "--set", "upstream.config="+login)
		if !one.hasTLS {
			// A client connects to what it is told.
			flags = append(flags, "--advertise", "none")
		}
		node := startedAt(t, release, "CLUSTER://127.0.0.1:0", flags...)
		for _, path := range []string{"/api/v1/overview", "/metrics"} {
			if status := statusOf(t, release, node, path, "", ""); status != 401 {
				t.Errorf("%s: %s without a login: %d", name, path, status)
			}
			if status := statusOf(t, release, node, path, "node", "sesame-sesame"); status != one.status {
				t.Errorf("%s: %s: %d", name, path, status)
			}
		}
		runProbes(t, release, node)
		if one.hasTLS {
			roots := x509.NewCertPool()
			roots.AppendCertsFromPEM(secret(release, "events-anabranch-tls")["ca.crt"])
			connection, err := tls.Dial("tcp", node.kafka, &tls.Config{RootCAs: roots, ServerName: firstPod})
			if err != nil {
				t.Fatal(err)
			}
			connection.Close()
			continue
		}
		for password, isRight := range map[string]bool{"sesame-sesame": true, "wrong": false} {
			list := exec.Command(binary(t), "topic", "list", "-b", node.kafka, "--command-config", login, "-X", "sasl.password="+password)
			if out, err := list.CombinedOutput(); (err == nil) != isRight {
				t.Errorf("with the password %s: %v: %s", password, err, out)
			}
		}
	}
}

func TestNotesSayHowAGroupIsEnabled(t *testing.T) {
	for values, part := range map[string]string{
		"":         "split only once it is enabled",
		someGroups: "job/events-anabranch-groups",
	} {
		for _, upstream := range []string{"", inFront} {
			notes := mustRender(t, fmt.Sprintf("{upstream: {%s}, %s}", upstream, values)).notes
			if !strings.Contains(notes, part) {
				t.Errorf("%s: no %q in\n%s", values, part, notes)
			}
		}
	}
}

func TestNodesWaitForKafkaUnlessASettingSaysOtherwise(t *testing.T) {
	for settings, wanted := range map[string]string{"": "true", "upstream.start.wait: false": "false"} {
		release := mustRender(t, fmt.Sprintf("{upstream: {%s}, settings: {%s}}", inFront, settings))
		file := parse[struct{ Data map[string]string }](release.only(t, "ConfigMap")).Data["anabranch.toml"]
		if strings.Count(file, "upstream.start.wait") != 1 || !strings.Contains(file, `"upstream.start.wait" = `+wanted) {
			t.Errorf("%s: the settings are\n%s", settings, file)
		}
	}
}
