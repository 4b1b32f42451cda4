package check

import (
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/strvals"
)

// The hook that applies the value `groups`.

const someGroups = `groups: {
  billing: {elastic.order: key, elastic: {slices: {max: 8}}, elastic.merge.delay.ms: 86400000},
  "eu.größe \"<1>\"": {elastic.order: none, elastic.accept: [client]},
  audit: {elastic.mode: off}}`

type job struct {
	Metadata struct{ Annotations map[string]string }
	Spec     struct {
		Template struct {
			Metadata struct{ Labels, Annotations map[string]string }
			Spec     podSpec
		}
	}
}

// runHook runs the hook's container against a broker, with its volumes as directories, and returns what it has printed.
func runHook(t *testing.T, release rendered, broker running, scheme string) string {
	t.Helper()
	pod := parse[job](release.only(t, "Job")).Spec.Template.Spec
	root := t.TempDir()
	for at, volume := range pod.Volumes {
		mount := pod.Containers[0].VolumeMounts[at]
		if mount.Name != volume.Name {
			t.Fatalf("%s is not mounted", volume.Name)
		}
		files := secret(release, volume.Secret.SecretName)
		if name := volume.ConfigMap.Name; name != "" {
			files = map[string][]byte{"groups.toml": []byte(parse[object](release.of("ConfigMap")[name]).Data["groups.toml"])}
		}
		directory := filepath.Join(root, mount.MountPath)
		if err := os.MkdirAll(directory, 0o755); err != nil {
			t.Fatal(err)
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(directory, name), text, 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	hook := exec.Command(binary(t))
	for _, word := range pod.Containers[0].Command[1:] {
		if strings.HasPrefix(word, "--bootstrap=") {
			word = "--bootstrap=" + broker.kafka
		}
		hook.Args = append(hook.Args, strings.Replace(word, "/etc/", root+"/etc/", 1))
	}
	if url := pod.Containers[0].Env[0].Value; !strings.HasPrefix(url, scheme+"://events-anabranch-http.") {
		t.Errorf("the HTTP listener is %s", url)
	}
	hook.Dir, hook.Env = root, []string{"ANABRANCH_ADMIN=" + scheme + "://" + broker.http, "HOME=/nowhere", "TMPDIR=/nowhere"}
	for _, variable := range pod.Containers[0].Env[1:] {
		hook.Env = append(hook.Env, variable.Name+"="+variable.Value)
	}
	out, err := hook.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v: %s", hook.Args, err, out)
	}
	return string(out)
}

func TestTheHookAppliesTheGroups(t *testing.T) {
	for scheme, listen := range map[string]string{"http": "127.0.0.1:0", "https": "CLUSTER://127.0.0.1:0"} {
		security := fmt.Sprintf("security: {enabled: %t}", scheme == "https")
		release := mustRender(t, "{"+security+", "+someGroups+"}")
		broker := startedAt(t, release, listen, append(mounted(t, release), "--advertise", "none")...)
		first := strings.Join(strings.Fields(runHook(t, release, broker, scheme)), " ")
		for _, part := range []string{
			"audit elastic.mode (default) off",
			"billing elastic.merge.delay.ms (default) 86400000",
			"billing elastic.slices.max (default) 8",
			`eu.größe "<1>" elastic.accept (default) client`,
			"3 groups changed. The file has 3 groups, 2 of them enabled.",
		} {
			if !strings.Contains(first, part) {
				t.Errorf("no %q in %s", part, first)
			}
		}
		if again := runHook(t, release, broker, scheme); !strings.HasPrefix(again, "Nothing to change") {
			t.Error(again)
		}
		pruning := mustRender(t, "{"+security+", groupsHook: {prune: true}}")
		// An upgrade keeps the Secrets.
		for name, text := range release.of("Secret") {
			pruning.objects["Secret "+name] = text
		}
		if pruned := runHook(t, pruning, broker, scheme); !strings.Contains(pruned, "2 groups changed, 2 by --prune") {
			t.Error(pruned)
		}
	}
}

func TestTheHookLogsInAtANodeThatRelaysLogins(t *testing.T) {
	kafka := startedAt(t, mustRender(t, "{}"), "SASL_PLAINTEXT://127.0.0.1:0", "--advertise", "none",
		"--set", "sasl.enabled.mechanisms=PLAIN", "--set", "sasl.initial.users.file="+written(t, "node=sesame-sesame\n"))
	for _, scheme := range []string{"http", "https"} {
		others := fmt.Sprintf("security: {enabled: %t}, groupsHook: {configSecret: {name: own}}, %s", scheme == "https", someGroups)
		release := mustRender(t, inFrontOf(kafka, "name: "+scheme+", auth: relay, configSecret: {name: login}", others))
		release.objects["Secret own"] = "data: {client.properties: " + base64.StdEncoding.EncodeToString([]byte(nodeLogin)) + "}"
		flags := append(mounted(t, release), "--set", "upstream.config="+written(t, nodeLogin), "--advertise", "none")
		node := startedAt(t, release, "CLUSTER://127.0.0.1:0", flags...)
		if scheme == "http" {
			// This address reaches the node too, and the command takes it for another machine, as in a cluster.
			node.http = strings.Replace(node.http, "127.0.0.1", "0.0.0.0", 1)
		}
		if out := runHook(t, release, node, scheme); !strings.Contains(out, "3 groups changed") || strings.Contains(out, "login") {
			t.Errorf("%s: %s", scheme, out)
		}
	}
}

func TestTheHookFitsEveryKindOfRelease(t *testing.T) {
	schemas := loadSchemas(t)
	for name, values := range cases(t) {
		maps.Copy(values, parse[map[string]any]("{groupsHook: {configSecret: {name: own}}, "+someGroups+"}"))
		release, err := render(loadChart(t), strings.Repeat("long-name-", 5)+"abc", values)
		if err != nil {
			t.Fatal(err)
		}
		if err := schemas.check([]byte(release.only(t, "Job"))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		checkParts(t, release, name)
		hook := parse[job](release.only(t, "Job"))
		checkSafety(t, hook.Spec.Template.Spec)
		if events := hook.Metadata.Annotations["helm.sh/hook"]; events != "post-install,post-upgrade,post-rollback" {
			t.Errorf("%s: it runs at %s", name, events)
		}
		// checkParts has shown that no Service leads to the test's pod, and that the NetworkPolicy admits it.
		if !selects(parse[object](release.only(t, "Pod")).Metadata.Labels, hook.Spec.Template.Metadata.Labels) {
			t.Errorf("%s: its labels are %v", name, hook.Spec.Template.Metadata.Labels)
		}
		containers := hook.Spec.Template.Spec.Containers
		last := containers[len(containers)-1].Command
		if !slices.Contains(last, "--command-config=/etc/anabranch-login/client.properties") {
			t.Errorf("%s: %v", name, last)
		}
		if isSharded := name == "upstream"; strings.Contains(strings.Join(last, " "), ".cluster.local:9093") != isSharded {
			t.Errorf("%s: the last of %d containers runs %v", name, len(containers), last)
		}
	}
}

func TestTheHookNeedsALoginAndAPod(t *testing.T) {
	for _, values := range []map[string]any{cases(t)["relay"], parse[map[string]any]("security: {enabled: true, usersSecret: own}")} {
		maps.Copy(values, parse[map[string]any]("{"+someGroups+"}"))
		if _, err := render(loadChart(t), "events", values); err == nil || !strings.Contains(err.Error(), "groupsHook.configSecret") {
			t.Errorf("%v: %v", values, err)
		}
	}
	if jobs := mustRender(t, "{replicas: 0, "+someGroups+"}").of("Job"); len(jobs) > 0 {
		t.Errorf("a release without pods has %v", jobs)
	}
}

func TestTheHookTakesAValueInEverySpelling(t *testing.T) {
	release := mustRender(t, `groups: {billing: {elastic.order: key, elastic.merge.delay.ms: "21600000", elastic.split.standing: "true",
  elastic.accept: "client, compacted", errors.deadletterqueue.topic.name: 2026, vouch: "true"}}`)
	file := parse[object](release.of("ConfigMap")["events-anabranch-groups"]).Data["groups.toml"]
	if !strings.Contains(file, `"errors.deadletterqueue.topic.name" = "2026"`) {
		t.Error(file)
	}
	release = mustRender(t, `groups: {billing: {elastic.order: key, elastic.merge.delay.ms: "21600000", elastic.split.standing: "true",
  elastic.accept: "client, compacted", vouch: "true"}}`)
	broker := startedAt(t, release, "127.0.0.1:0", "--advertise", "none")
	printed := strings.Join(strings.Fields(runHook(t, release, broker, "http")), " ")
	for _, part := range []string{"delay.ms (default) 21600000", "standing (default) true", "accept (default) client,compacted"} {
		if !strings.Contains(printed, part) {
			t.Errorf("no %q in %s", part, printed)
		}
	}
}

func TestThePodsOfHooksGetTheirOwnAnnotationsAndLabels(t *testing.T) {
	const key = "sidecar.istio.io/inject"
	own := `{podAnnotations: {` + key + `: "false"}, podLabels: {` + key + `: "false", app.kubernetes.io/name: other}}`
	release := mustRender(t, "{podAnnotations: {scrape: me}, groupsHook: "+own+", test: "+own+", "+someGroups+"}")
	type metadata struct{ Labels, Annotations map[string]string }
	for _, pod := range []metadata{
		parse[job](release.only(t, "Job")).Spec.Template.Metadata,
		parse[struct{ Metadata metadata }](release.only(t, "Pod")).Metadata,
	} {
		hasOwn := pod.Annotations[key] == "false" && pod.Labels[key] == "false"
		if !hasOwn || pod.Annotations["scrape"] != "" || pod.Labels["app.kubernetes.io/name"] != "anabranch-test" {
			t.Error(pod)
		}
	}
}

func TestHelmDropsNoSettingWhoseNameBeginsWithAnother(t *testing.T) {
	renderSet := func(arguments ...string) (rendered, error) {
		values, err := strvals.Parse(strings.Join(arguments, ","))
		if err != nil {
			t.Fatal(err)
		}
		return render(loadChart(t), "events", values)
	}
	for _, names := range []struct{ place, short, long string }{
		{"groups.b.", "elastic.order", "elastic.order.by"},
		{"settings.", "max.connections", "max.connections.per.ip"},
	} {
		first := names.place + names.long + "=first"
		dotted := names.place + strings.ReplaceAll(names.short, ".", `\.`)
		if _, err := renderSet(first, names.place+names.short+"=second"); err == nil || !strings.Contains(err.Error(), "--set '"+dotted+"=VALUE'") {
			t.Errorf("%s: %v", names.short, err)
		}
		release, err := renderSet(first, dotted+"=second")
		if err != nil {
			t.Fatal(err)
		}
		files := strings.Join(slices.Collect(maps.Values(release.of("ConfigMap"))), "")
		if !strings.Contains(files, `= "first"`) || !strings.Contains(files, `= "second"`) {
			t.Errorf("%s: %s", names.short, files)
		}
	}
}
