package check

import (
	"strings"
	"testing"
)

func podManagementPolicy(t *testing.T, release rendered) any {
	t.Helper()
	return parse[object](release.only(t, "StatefulSet")).Spec["podManagementPolicy"]
}

// Only under Parallel does Kubernetes replace a pod that never became ready, and it rejects a change of the policy.
func TestANewStatefulSetIsParallelAndAnExistingOneKeepsItsPolicy(t *testing.T) {
	for existing, wanted := range map[string]any{"": "Parallel", "Parallel": "Parallel", "OrderedReady": nil} {
		objects := map[string]string{}
		if existing != "" {
			objects["StatefulSet events-anabranch"] = "spec: {podManagementPolicy: " + existing + "}"
		}
		if policy := podManagementPolicy(t, renderInCluster(t, objects)); policy != wanted {
			t.Errorf("the existing policy %q becomes %v", existing, policy)
		}
	}
}

// Argo CD applies the output of `helm template` to StatefulSets of earlier charts.
func TestWithoutAClusterOnlyAValueChangesThePolicy(t *testing.T) {
	for values, wanted := range map[string]any{
		"{}":                              nil,
		"{podManagementPolicy: Parallel}": "Parallel",
		"{upstream: {" + inFront + "}}":   "Parallel",
	} {
		if policy := podManagementPolicy(t, mustRender(t, values)); policy != wanted {
			t.Errorf("%s: %v", values, policy)
		}
	}
}

func TestTheValuesThatAParentChartPassesOnAreAccepted(t *testing.T) {
	mustRender(t, "{enabled: true, global: {team: shop}}").only(t, "StatefulSet")
	if _, err := renderText(t, "{enabled: false}"); err == nil || !strings.Contains(err.Error(), "condition") {
		t.Errorf("enabled=false without a condition: %v", err)
	}
}

func TestTheTestPodNamesTheResourcesThatAQuotaRequires(t *testing.T) {
	resources := func(values string) map[string]map[string]string {
		return parse[struct{ Spec podSpec }](mustRender(t, values).only(t, "Pod")).Spec.Containers[0].Resources
	}
	// After `helm upgrade --reuse-values` from an earlier chart, the values have no `test`.
	for _, values := range []string{"{}", "{test: null}"} {
		found := resources(values)
		for _, kind := range []string{"requests", "limits"} {
			if found[kind]["cpu"] == "" || found[kind]["memory"] == "" {
				t.Errorf("%s: %v", values, found)
			}
		}
	}
	// A LimitRange that admits the broker's requests admits these.
	for values, wanted := range map[string][2]string{
		"{}": {"500m", "512Mi"},
		"{resources: {requests: {cpu: 0.25, memory: 300M}}}":                 {"0.25", "300M"},
		"{resources: {requests: {cpu: 8, memory: 16Gi}}}":                    {"500m", "512Mi"},
		"{resources: {requests: null, limits: {cpu: 200m, memory: 0.25Gi}}}": {"200m", "0.25Gi"},
		"{resources: {requests: null, limits: null}}":                        {"", ""},
	} {
		found := resources(values)
		for _, kind := range []string{"requests", "limits"} {
			if found[kind]["cpu"] != wanted[0] || found[kind]["memory"] != wanted[1] {
				t.Errorf("%s: %v", values, found)
			}
		}
	}
	if found := resources("{test: {resources: {limits: {memory: 1Gi}}}}"); found["limits"]["memory"] != "1Gi" {
		t.Errorf("test.resources gives %v", found)
	}
}

func TestZeroReplicasStopThePods(t *testing.T) {
	for _, values := range []string{"{replicas: 0}", "{replicas: 0, upstream: {" + inFront + "}}"} {
		release := mustRender(t, values)
		replicas := parse[object](release.only(t, "StatefulSet")).Spec["replicas"]
		if replicas != 0.0 || !strings.Contains(release.notes, "No pod runs") {
			t.Errorf("%s: %v replicas, and the notes are\n%s", values, replicas, release.notes)
		}
	}
}

func TestNestedSettingsMeanTheSameAsDottedOnes(t *testing.T) {
	const dotted = "{elastic.mode: off, upstream.start.wait: false, super.users: 'User:a', log.retention.ms: 86400000}"
	const nested = "{elastic: {mode: off}, upstream: {start: {wait: false}}, super: {users: 'User:a'}, log: {retention.ms: 86400000}}"
	for _, others := range []string{
		"security: {enabled: true}",
		"upstream: {" + inFront + "}",
		"upstream: {" + inFront + "}, image: {tag: v0.5.1}",
	} {
		wanted := mustRender(t, "{"+others+", settings: "+dotted+"}")
		found := mustRender(t, "{"+others+", settings: "+nested+"}")
		for _, kind := range []string{"ConfigMap", "StatefulSet"} {
			if found.only(t, kind) != wanted.only(t, kind) {
				t.Errorf("%s:\n%s", others, found.only(t, kind))
			}
		}
	}
}

func TestMistakesInNestedSettingsAreRejected(t *testing.T) {
	for values, part := range map[string]string{
		"{elastic: {mod: slices}}":                     "settings.elastic.mod: there is no such setting",
		"{elastic: {mode: {}}}":                        "settings.elastic.mode has no value",
		"{admin: {hosts: a}}":                          "the chart sets it from its own values",
		"{elastic: {mode: off}, elastic.mode: slices}": `is both "off" and "slices"`,
	} {
		if _, err := renderText(t, "{settings: "+values+"}"); err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("%s: %v", values, err)
		}
	}
}
