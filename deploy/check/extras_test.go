package check

import (
	"strings"
	"testing"
)

func TestExtraContainersAndVolumesReachThePod(t *testing.T) {
	release, err := render(loadChart(t), "events", cases(t)["full"])
	if err != nil {
		t.Fatal(err)
	}
	set := release.only(t, "StatefulSet")
	containers := parse[workload](set).Spec.Template.Spec.Containers
	if len(containers) != 2 || containers[1].Image != "registry.example/token-server" {
		t.Fatalf("containers: %v", containers)
	}
	mounts := containers[0].VolumeMounts
	if last := mounts[len(mounts)-1]; last.MountPath != "/var/run/tokens" {
		t.Errorf("mounts: %v", mounts)
	}
	if !strings.Contains(set, "initContainers:") || !strings.Contains(set, "name: first-token") {
		t.Error(set)
	}
}

func TestAScalerReadsItsReleaseAndNeverTakesAMissingMetricForZero(t *testing.T) {
	release, err := render(loadChart(t), "events", cases(t)["full"])
	if err != nil {
		t.Fatal(err)
	}
	scaler := release.objects["ScaledObject shipping"]
	for _, part := range []string{`ignoreNullValues: "false"`, `namespace=\"streams\",service=\"kafka-http\"`} {
		if !strings.Contains(scaler, part) {
			t.Errorf("no %s in\n%s", part, scaler)
		}
	}
}
