// Package envtest_test uses envtest as a controller's suite does, on the server that TEST_ASSET_ETCD names.
// It runs in the root of the repository, whose CRDs it installs.
package envtest_test

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

func TestCustomResources(t *testing.T) {
	clusters := startControlPlane(t)
	ctx := t.Context()
	first := create(t, clusters, "a")
	create(t, clusters, "b")

	page, err := clusters.List(ctx, metav1.ListOptions{Limit: 1})
	check(t, err)
	expectOnly(t, page, "a")
	watcher, err := clusters.Watch(ctx, metav1.ListOptions{ResourceVersion: page.GetResourceVersion()})
	check(t, err)
	defer watcher.Stop()

	first.SetLabels(map[string]string{"edit": "first"})
	_, err = clusters.Update(ctx, first, metav1.UpdateOptions{})
	check(t, err)
	first.SetLabels(map[string]string{"edit": "stale"})
	if _, err = clusters.Update(ctx, first, metav1.UpdateOptions{}); !apierrors.IsConflict(err) {
		t.Fatalf("a stale update returned %v, want a conflict", err)
	}
	check(t, clusters.Delete(ctx, "b", metav1.DeleteOptions{}))
	create(t, clusters, "c")

	// The second page has the revision of the first.
	page, err = clusters.List(ctx, metav1.ListOptions{Limit: 10, Continue: page.GetContinue()})
	check(t, err)
	expectOnly(t, page, "b")

	expectEvent(t, watcher, watch.Modified, "a")
	expectEvent(t, watcher, watch.Deleted, "b")
	expectEvent(t, watcher, watch.Added, "c")
}

// envtest turns fsync off only if a line of the server's help starts with the flag.
func TestHelpOffersNoFsync(t *testing.T) {
	help, err := exec.Command(os.Getenv("TEST_ASSET_ETCD"), "--help").CombinedOutput()
	check(t, err)
	if !regexp.MustCompile(`\n *--unsafe-no-fsync\b`).Match(help) {
		t.Fatalf("no line starts with --unsafe-no-fsync:\n%s", help)
	}
}

func startControlPlane(t *testing.T) dynamic.ResourceInterface {
	environment := &envtest.Environment{CRDDirectoryPaths: []string{"crds"}, ErrorIfCRDPathMissing: true}
	config, err := environment.Start()
	check(t, err)
	etcd := environment.ControlPlane.Etcd
	directory := etcd.DataDir
	t.Cleanup(func() {
		check(t, environment.Stop())
		if _, err := os.Stat(directory); !os.IsNotExist(err) {
			t.Errorf("the data directory %s was not deleted", directory)
		}
	})
	if want := os.Getenv("TEST_ASSET_ETCD"); etcd.Path != want {
		t.Fatalf("envtest started %s, but TEST_ASSET_ETCD is %q", etcd.Path, want)
	}
	resource := schema.GroupVersionResource{Group: "kvorum.dev", Version: "v1alpha1", Resource: "kvorumclusters"}
	return dynamic.NewForConfigOrDie(config).Resource(resource).Namespace("default")
}

func create(t *testing.T, clusters dynamic.ResourceInterface, name string) *unstructured.Unstructured {
	t.Helper()
	cluster, err := clusters.Create(t.Context(), &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "kvorum.dev/v1alpha1",
		"kind":       "KvorumCluster",
		"metadata":   map[string]any{"name": name},
		"spec":       map[string]any{"replicas": int64(1)},
	}}, metav1.CreateOptions{})
	check(t, err)
	return cluster
}

func expectOnly(t *testing.T, page *unstructured.UnstructuredList, name string) {
	t.Helper()
	if len(page.Items) != 1 || page.Items[0].GetName() != name {
		t.Fatalf("the page has %v, want only %s", page.Items, name)
	}
}

func expectEvent(t *testing.T, watcher watch.Interface, kind watch.EventType, name string) {
	t.Helper()
	event := <-watcher.ResultChan()
	object, ok := event.Object.(*unstructured.Unstructured)
	if !ok || event.Type != kind || object.GetName() != name {
		t.Fatalf("the watch sent %v, want %s of %s", event, kind, name)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
