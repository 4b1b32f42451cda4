package check

import (
	"context"
	"testing"

	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
)

// cluster serves the objects of an installed release to the templates' `lookup`.
type cluster struct {
	dynamic.NamespaceableResourceInterface
	release rendered
	kind    string
}

func (c cluster) GetClientFor(_, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	c.kind = kind
	return c, true, nil
}

func (c cluster) Namespace(string) dynamic.ResourceInterface { return c }

func (c cluster) Get(_ context.Context, name string, _ meta.GetOptions, _ ...string) (*unstructured.Unstructured, error) {
	return &unstructured.Unstructured{Object: parse[map[string]any](c.release.of(c.kind)[name])}, nil
}

func (c cluster) List(context.Context, meta.ListOptions) (*unstructured.UnstructuredList, error) {
	list := &unstructured.UnstructuredList{Object: map[string]any{"kind": c.kind + "List"}}
	for _, text := range c.release.of(c.kind) {
		list.Items = append(list.Items, unstructured.Unstructured{Object: parse[map[string]any](text)})
	}
	return list, nil
}

// renderInCluster renders the default values for a cluster that has these objects, by kind and name.
func renderInCluster(t *testing.T, objects map[string]string) rendered {
	t.Helper()
	inCluster := func(found *chart.Chart, values chartutil.Values) (map[string]string, error) {
		return engine.RenderWithClientProvider(found, values, cluster{release: rendered{objects: objects}})
	}
	release, err := renderBy(inCluster, loadChart(t), "events", nil)
	if err != nil {
		t.Fatal(err)
	}
	return release
}
