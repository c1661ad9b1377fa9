// Package helm installs infra/helm/ursula on a real Kubernetes API server, and starts a cluster from the pods that the
// server admits. The test plays controller and kubelet: it runs each container's arguments as a process on a loopback
// address of its own, which replaces the pod's DNS name.
package helm

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ursula/integration/credentials"
	"ursula/integration/harness"
	"ursula/integration/wire"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	pods      = "/api/v1/namespaces/streams/pods"
	zoneLabel = "topology.kubernetes.io/zone"
)

func TestAClusterStartsFromTheChart(t *testing.T) {
	harness.ParallelBusy(t)
	api, c := startAPIServer(t), credentials.New(t)
	api.do(t, "POST", "/api/v1/namespaces", object{"metadata": object{"name": "streams", "labels": object{"pod-security.kubernetes.io/enforce": "restricted"}}}, nil)
	for values, want := range map[string]string{
		"auth.insecure=true": "image is required",
		"image=u":            "either auth.secret",
		"image=u,auth.insecure=true,auth.secret=s":                   "either auth.secret",
		"image=u,auth.insecure=true,node.count=5":                    "node",
		"image=u,auth.insecure=true,nodes.count=2":                   "count",
		"image=u,auth.insecure=true,nodes.count=7":                   "S3",
		"image=u,auth.insecure=true,settings.peers=a":                "sets peers itself",
		"image=u,auth.insecure=true,edges.count=1,nodes.tlsSecret=a": "edges.tlsSecret",
	} {
		if output, err := api.helm("install", "--set", values); err == nil || !strings.Contains(output, want) {
			t.Errorf("%s: %v: %s", values, err, output)
		}
	}
	release := func(command, values string) {
		t.Helper()
		file := write(t, filepath.Join(t.TempDir(), "values.yaml"), []byte("image: ursula:test\nsettings: {cold-cache: 2000000000, drain-delay: 0s}\n"+values))
		if output, err := api.helm(command, "--values", file); err != nil || strings.Contains(output, "Warning") {
			t.Fatalf("%v: %s", err, output)
		}
	}
	release("install", "auth: {insecure: true}\nnodes: {tlsSecret: a, separateHosts: false}\nedges: {count: 1, tlsSecret: b}")
	const guarded = "auth: {secret: access, policy: true, urlKey: true}\nedges: {count: 1}\n"
	release("upgrade", guarded)

	k := &kubelet{api: api, volumes: t.TempDir(), secret: filepath.Dir(c.Flags()[3]), network: fmt.Sprintf("127.%d.%d.", 64+os.Getpid()>>8%128, os.Getpid()%256)}
	for zone := range 3 {
		api.do(t, "POST", "/api/v1/nodes", object{"metadata": object{"name": fmt.Sprint("host-", zone), "labels": object{zoneLabel: fmt.Sprint("zone-", zone)}}}, nil)
	}
	token := wire.Field{Name: "Authorization", Value: "Bearer " + c.Token}
	t.Run("three nodes and an edge", func(t *testing.T) {
		edge := k.start(t, "deployments/prod-ursula-edge", "edge", 100)
		for _, p := range append(k.startNodes(t, 3), edge) {
			harness.Await(t, p.ready)
		}
		if reply, err := wire.New(edge.streams).Create(t.Context(), "a", []byte("hello")); err != nil || reply.Status != http.StatusUnauthorized {
			t.Errorf("without a token: %v, %v", reply, err)
		}
		harness.Await(t, func(ctx context.Context) error {
			if reply, err := wire.New(edge.streams).Create(ctx, "a", []byte("hello"), token); err != nil || !reply.OK() {
				return fmt.Errorf("%v, %v", reply, err)
			}
			return nil
		})
	})

	// All pods have been killed. They start again with a fourth one in --peers, which is no member yet.
	release("upgrade", guarded+"nodes: {count: 4}")
	nodes := k.startNodes(t, 4)
	ctl := []string{"ctl", "cluster", "--admin", nodes[0].admin, "--secret-file", filepath.Join(nodes[0].data, "data", "admin-secret")}
	for _, p := range nodes[:3] {
		harness.Await(t, p.ready)
	}
	harness.Command(t, nil, append(ctl, "add", "prod-ursula-3="+k.address(3)+":5437")...)
	harness.Await(t, nodes[3].ready)
	if reply, err := wire.New(nodes[3].streams).Do(t.Context(), "GET", "a", nil, token); err != nil || string(reply.Body) != "hello" {
		t.Errorf("%v, %v", reply, err)
	}
	if status := harness.Command(t, nil, append(ctl, "status", "--json")...); !strings.Contains(status, `"zone-2"`) {
		t.Errorf("the nodes do not know their zones: %s", status)
	}
}

type kubelet struct {
	api     *apiServer
	volumes string // directory with a volume for each pod
	secret  string // directory with the files of auth.secret
	network string // first three bytes of the pods' addresses
}

func (k *kubelet) address(ordinal int) string { return fmt.Sprint(k.network, ordinal+1) }

type process struct {
	streams, admin, data string
	ready                func(context.Context) error
}

type pod struct {
	Metadata struct{ Labels map[string]string }
	Spec     struct {
		Containers []struct {
			Args []string
			Env  []struct {
				Name      string
				ValueFrom struct{ FieldRef struct{ FieldPath string } }
			}
			ReadinessProbe struct{ HTTPGet struct{ Path string } }
		}
	}
}

// admit creates a pod from a workload's template, and binds it to a host in one of three zones.
func (k *kubelet) admit(t *testing.T, workload, name string, ordinal int) (admitted pod) {
	var owner struct {
		Spec struct {
			Template             struct{ Metadata, Spec object }
			VolumeClaimTemplates []json.RawMessage
		}
	}
	k.api.do(t, "GET", "/apis/apps/v1/namespaces/streams/"+workload, nil, &owner)
	template := owner.Spec.Template
	template.Metadata["name"] = name
	if len(owner.Spec.VolumeClaimTemplates) > 0 {
		template.Spec["volumes"] = append(template.Spec["volumes"].([]any), object{"name": "data", "persistentVolumeClaim": object{"claimName": "data-" + name}})
	}
	// Admission copies the zone to the pod from a cache of the hosts, which can lag.
	harness.Await(t, func(context.Context) error {
		k.api.do(t, "POST", pods+"?fieldValidation=Strict", object{"metadata": template.Metadata, "spec": template.Spec}, nil)
		k.api.do(t, "POST", pods+"/"+name+"/binding", object{"metadata": object{"name": name}, "target": object{"kind": "Node", "name": fmt.Sprint("host-", ordinal%3)}}, nil)
		k.api.do(t, "GET", pods+"/"+name, nil, &admitted)
		k.api.do(t, "DELETE", pods+"/"+name, object{"gracePeriodSeconds": 0}, nil)
		if admitted.Metadata.Labels[zoneLabel] == "" {
			return fmt.Errorf("pod %s has no zone", name)
		}
		return nil
	})
	return admitted
}

func (k *kubelet) startNodes(t *testing.T, count int) (nodes []process) {
	for i := range count {
		nodes = append(nodes, k.start(t, "statefulsets/prod-ursula", fmt.Sprint("prod-ursula-", i), i))
	}
	return nodes
}

func (k *kubelet) start(t *testing.T, workload, name string, ordinal int) process {
	admitted, address := k.admit(t, workload, name, ordinal), k.address(ordinal)
	container := admitted.Spec.Containers[0]
	p := process{streams: "http://" + address + ":4437", admin: "http://" + address + ":4438", data: filepath.Join(k.volumes, name)}
	fields := map[string]string{"metadata.name": name}
	for label, value := range admitted.Metadata.Labels {
		fields["metadata.labels['"+label+"']"] = value
	}
	command := []string{"env"}
	replacements := []string{"=:", "=" + address + ":", "/var/lib/ursula", p.data, "/etc/ursula/auth", k.secret}
	for _, variable := range container.Env {
		value := fields[variable.ValueFrom.FieldRef.FieldPath]
		command, replacements = append(command, variable.Name+"="+value), append(replacements, "$("+variable.Name+")", value)
	}
	command = append(command, os.Getenv(harness.BinaryVar))
	podName := regexp.MustCompile(`prod-ursula-(\d)\.prod-ursula-nodes\.streams\.svc\.cluster\.local`)
	for _, argument := range container.Args {
		argument = podName.ReplaceAllStringFunc(argument, func(host string) string { return k.address(int(host[len("prod-ursula-")] - '0')) })
		command = append(command, strings.NewReplacer(replacements...).Replace(argument))
	}
	probe := func(path string) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := harness.Get(ctx, http.DefaultClient, p.admin+path)
			return err
		}
	}
	harness.Daemon(t, probe("/healthz"), command...)
	p.ready = probe(container.ReadinessProbe.HTTPGet.Path)
	return p
}
