// Package helm runs infra/helm/ursula on a real Kubernetes API server with the real controllers of
// StatefulSets, Deployments and disruption budgets. The test plays the scheduler and the kubelets.
package helm

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const _ = testtier.Processes

func TestMain(m *testing.M) { harness.Main(m) }

// render runs `helm template`, which needs no API server. It chooses a cluster port without
// certificates, unless args choose.
func render(t *testing.T, args ...string) (string, error) {
	if !regexp.MustCompile(`clusterTLS|tlsSecret`).MatchString(strings.Join(args, " ")) {
		args = append(args, "--set", "clusterTLS=insecure")
	}
	cmd := exec.CommandContext(t.Context(), tool(t, "helm"), append([]string{"template", "prod", harness.Path(t, "infra", "helm", "ursula")}, args...)...)
	cmd.Env = []string{"HOME=" + t.TempDir()}
	output, err := cmd.CombinedOutput()
	return string(output), err
}

func TestBadValuesAreRefused(t *testing.T) {
	testtier.In(t, testtier.Helm)
	for values, want := range map[string]string{
		"auth.insecure=true": "image is required",
		"image=u":            "either auth.secret",
		"image=u,auth.insecure=true,auth.secret=s":                            "either auth.secret",
		"image=u,auth.secret=s,auth.policy=null":                              "policy",
		"image=u,auth.secret=s,auth.policy=":                                  "policy",
		"image=u,auth.secret=s,settings.auth=jwt":                             "needs a policy",
		"image=u,auth.secret=s,networkPolicy=null":                            "networkPolicy",
		"image=u,auth.secret=s,clusterTLS=":                                   "set clusterTLS=generated for a new release",
		"image=u,auth.secret=s,clusterTLS=off":                                "clusterTLS",
		"image=u,auth.secret=s,clusterTLS=insecure,nodes.tlsSecret=a":         "either nodes.tlsSecret or clusterTLS",
		"image=u,auth.secret=s,settings.shed-at=0.6":                          "evict-at",
		"image=u,auth.insecure=true,node.count=5":                             "node",
		"image=u,auth.insecure=true,nodes.count=2":                            "count",
		"image=u,auth.insecure=true,nodes.count=7":                            "S3",
		"image=u,auth.insecure=true,nodes.updateStrategy=Never":               "updateStrategy",
		"image=u,auth.insecure=true,backup.interval=24h":                      "backup.interval needs settings.cold",
		"image=u,auth.insecure=true,backup.interval=daily":                    "interval",
		"image=u,auth.insecure=true,backup.keep=0":                            "keep",
		"image=u,auth.insecure=true,settings.peers=a":                         "sets peers itself",
		"image=u,auth.insecure=true,recovery.from=store":                      "needs settings.cold",
		"image=u,auth.insecure=true,recovery.from=data-prod-ursula-1":         "change nodes.storage.name",
		"image=u,auth.insecure=true,recovery.from=a,recovery.flags=--dry-run": "cannot have --dry-run",
		"image=u,auth.insecure=true,recovery.flags=--partial":                 "clear recovery.flags",
		"image=u,auth.insecure=true,edges.count=1,nodes.tlsSecret=a":          "edges.tlsSecret",
	} {
		if output, err := render(t, "--set", values); err == nil || !strings.Contains(output, want) {
			t.Errorf("%s: %v: %s", values, err, output)
		}
	}
}

// integration/kubernetes runs these Jobs.
func TestARecoveryTakesThePlaceOfTheNodes(t *testing.T) {
	testtier.In(t, testtier.Helm)
	const values = "image=u,auth.insecure=true,settings.cold=s3://b/p,nodes.settings.s3-region=r,settings.hot-bytes=1GiB,nodes.storage.name=new"
	for recovery, want := range map[string]string{
		"recovery.from=store,recovery.flags=--backup b": "restore --data=/var/lib/ursula/data --from=s3://b/p --node-id=prod-ursula-0 --no-next-step --s3-region=r --backup b",
		"recovery.from=a b":                             "recover --into=/var/lib/ursula/data --data=/mnt/a/data --data=/mnt/b/data --node-id=prod-ursula-0 --no-next-step --s3-region=r",
	} {
		output, err := render(t, "--set", values, "--set", recovery)
		_, args, _ := strings.Cut(output, "- ctl\n")
		if args = strings.Join(strings.Fields(strings.NewReplacer("- ", "", `"`, "").Replace(args)), " "); err != nil || args != want {
			t.Fatalf("%s runs %s: %v: %s", recovery, args, err, output)
		}
		// Check that the command has these flags.
		harness.Command(t, nil, append(strings.Fields("ctl "+args), "--help")...)
		if strings.Contains(output, "kind: StatefulSet") || !strings.Contains(output, "claimName: new-prod-ursula-0") || !strings.Contains(output, "resource-policy: keep") {
			t.Errorf("%s: the nodes run, or the new claim is not kept: %s", recovery, output)
		}
	}
	output, err := render(t, "--set", values)
	if err != nil || strings.Contains(output, "kind: Job") || !strings.Contains(output, `{ name: "new", mountPath: /var/lib/ursula }`) || !strings.Contains(output, `name: "new"`+"\n") {
		t.Errorf("afterwards the nodes do not use the new claims: %v: %s", err, output)
	}
}

// A role exits on a flag that it does not have.
func TestSharedSettingsReachTheRolesThatHaveThem(t *testing.T) {
	testtier.In(t, testtier.Helm)
	flags := func(command string) (names []string) {
		for _, match := range regexp.MustCompile(`(?m)^ +--([a-z0-9-]+)`).FindAllStringSubmatch(harness.Command(t, nil, command, "--help"), -1) {
			names = append(names, match[1])
		}
		return names
	}
	roles := map[string][]string{"templates/nodes.yaml": flags("serve"), "templates/edges.yaml": flags("edge")}
	own := strings.Fields("listen admin-listen cluster-listen data node-id peers nodes groups zone insecure cluster-cert cluster-key cluster-ca cluster-insecure")
	shared := slices.DeleteFunc(slices.Concat(roles["templates/nodes.yaml"], roles["templates/edges.yaml"]), func(name string) bool { return slices.Contains(own, name) })
	if !slices.Contains(shared, "hot-bytes") {
		t.Fatalf("the flags are %v", shared)
	}
	for file, has := range roles {
		output, err := render(t, "--show-only", file, "--set", "image=u,edges.count=1,settings."+strings.Join(shared, "=x,settings.")+"=x")
		if err != nil {
			t.Fatalf("%v: %s", err, output)
		}
		for _, name := range shared {
			if passed := strings.Contains(output, `"--`+name+`=x"`); passed != slices.Contains(has, name) {
				t.Errorf("%s: --%s is passed: %t", file, name, passed)
			}
		}
	}
}

// TestARunningReleaseIsChanged follows the steps of docs/operate/kubernetes*.md, starting from the
// last release. Throughout, the kubelet fails the test if a node is stopped while another is down.
func TestARunningReleaseIsChanged(t *testing.T) {
	testtier.In(t, testtier.Helm)
	harness.ParallelBusy(t)
	r := installLastRelease(t)
	r.requireService("prod-ursula-0")
	for _, step := range []struct {
		name string
		run  func(*testing.T, *release)
	}{
		{"switch to OnDelete, and roll back", switchToOnDeleteAndBack},
		{"upgrade with a setting that the new image refuses", upgradeWithRefusedSetting},
		{"upgrade while pods fail", upgradeWhilePodsFail},
		{"repair a pod with an upgrade", repairPod},
		{"replace a volume, and evict", replaceAndEvict},
		{"grow the volumes", growVolumes},
		{"turn on edges", turnOnEdges},
		{"turn on TLS", turnOnTLS},
		{"add and remove a node", addAndRemoveNode},
	} {
		t.Log(step.name)
		if step.run(t, r); t.Failed() {
			return
		}
	}
}

func switchToOnDeleteAndBack(t *testing.T, r *release) {
	before := r.awaitRollout()
	r.upgrade("nodes.updateStrategy=OnDelete")
	if output, err := r.api.helm("rollback", "1"); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	if after := r.awaitRollout(); !slices.Equal(before, after) {
		t.Errorf("pods were restarted: %v, then %v", before, after)
	}
}

func upgradeWithRefusedSetting(t *testing.T, r *release) {
	before := r.awaitRollout()
	r.requireRefusal("image=ursula:new,settings.policy=/no-such-policy", "prod-ursula-node-check")
	if log := r.jobLog(); !strings.Contains(log, "no-such-policy") {
		t.Errorf("the check has printed %q", log)
	}
	if after := r.awaitRollout(); !slices.Equal(before, after) {
		t.Errorf("pods were restarted: %v, then %v", before, after)
	}
}

func upgradeWhilePodsFail(t *testing.T, r *release) {
	r.breakPod("prod-ursula-0")
	r.requireRefusal("image=ursula:new", "not ready: prod-ursula-0.")
	r.setBroken("prod-ursula-0", false)
	r.awaitRollout()

	// The last pod may be down, because it is updated first. The first pod fails before that is
	// complete.
	r.breakPod("prod-ursula-2")
	r.upgrade("image=ursula:new")
	updated := r.awaitPod("prod-ursula-2", "is updated", func(p pod) bool { return p.Spec.Containers[0].Image == "ursula:new" })
	r.breakPod("prod-ursula-0")
	r.setBroken("prod-ursula-2", false)
	harness.Until(t, "the startup probe holds the rollout", func() bool {
		return t.Failed() || strings.Contains(fmt.Sprint(r.probeFailure(updated.Metadata.UID)), "no quorum while node prod-ursula-1 restarts")
	})
	r.requireService("prod-ursula-1")
	r.setBroken("prod-ursula-0", false)
	r.awaitRollout()
	r.requireService("prod-ursula-2")
	if env := fmt.Sprint(updated.Spec.Containers[0].Env); !strings.Contains(env, "URSULA_CLUSTER_INSECURE true") {
		t.Errorf("a release without certificates has the environment %s", env)
	}
}

func repairPod(t *testing.T, r *release) {
	r.breakPod("prod-ursula-0")
	r.upgrade("nodes.updateStrategy=OnDelete,nodes.podAnnotations.fixed=yes")
	_, revision := r.awaitObserved()
	r.requireRefusal("nodes.updateStrategy=RollingUpdate", "not ready: prod-ursula-0.")
	r.api.do(t, "DELETE", pods+"/prod-ursula-0", nil, nil)
	r.awaitPod("prod-ursula-0", "is updated", func(p pod) bool { return p.Metadata.Labels["controller-revision-hash"] == revision })
	r.setBroken("prod-ursula-0", false)
	r.awaitReady("prod-ursula-0")
	r.upgrade("nodes.updateStrategy=RollingUpdate")
	r.awaitRollout()
}

func replaceAndEvict(t *testing.T, r *release) {
	evict := func(ctx context.Context, query string) error {
		return r.api.try(ctx, "POST", pods+"/prod-ursula-1/eviction"+query, object{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": object{"name": "prod-ursula-1"}}, nil)
	}
	r.breakPod("prod-ursula-2")
	old := r.awaitPod("prod-ursula-2", "exists", func(pod) bool { return true })
	r.api.do(t, "DELETE", claims+"/data-prod-ursula-2", nil, nil)
	r.api.do(t, "DELETE", pods+"/prod-ursula-2", nil, nil)
	r.awaitPod("prod-ursula-2", "is recreated", func(p pod) bool { return p.Metadata.UID != old.Metadata.UID })
	harness.Until(t, "evictions are refused", func() bool {
		return strings.Contains(fmt.Sprint(evict(t.Context(), "?dryRun=All")), "would violate the pod's disruption budget")
	})
	r.ctl("replace", "prod-ursula-2="+r.address(2)+":5437", "--no-wait", "--yes")
	r.setBroken("prod-ursula-2", false)
	harness.Await(t, func(ctx context.Context) error { return evict(ctx, "") })
	r.breakPod("prod-ursula-1")
	r.requireService("prod-ursula-0")
	r.setBroken("prod-ursula-1", false)
	r.awaitRollout()
}

func growVolumes(t *testing.T, r *release) {
	before := r.awaitRollout()
	r.api.do(t, "POST", "/apis/storage.k8s.io/v1/storageclasses", object{"metadata": object{"name": "growing"}, "provisioner": "example.com/none", "allowVolumeExpansion": true}, nil)
	for i := range before {
		claim := fmt.Sprint(claims, "/data-prod-ursula-", i)
		// Bind the claim, as a provisioner would.
		r.api.do(t, "PATCH", claim+"/status", object{"status": object{"phase": "Bound"}}, nil)
		harness.Await(t, func(ctx context.Context) error {
			return r.api.try(ctx, "PATCH", claim, object{"spec": object{"resources": object{"requests": object{"storage": "100Gi"}}}}, nil)
		})
	}
	r.api.do(t, "DELETE", statefulSet, object{"propagationPolicy": "Orphan"}, nil)
	harness.Until(t, "the StatefulSet is deleted", func() bool {
		return strings.Contains(fmt.Sprint(r.api.try(t.Context(), "GET", statefulSet, nil, nil)), "NotFound")
	})
	r.upgrade("nodes.storage.size=100Gi")
	if after := r.awaitRollout(); !slices.Equal(before, after) {
		t.Errorf("pods were restarted: %v, then %v", before, after)
	}
}

func turnOnEdges(t *testing.T, r *release) {
	requireSelected := func(component string) {
		t.Helper()
		var service struct {
			Spec struct{ Selector map[string]string }
		}
		r.api.do(t, "GET", namespace+"/services/prod-ursula", nil, &service)
		if got := service.Spec.Selector["app.kubernetes.io/component"]; got != component {
			t.Errorf("the Service selects the component %q, want %q", got, component)
		}
	}
	// This restarts no node, so one may be down.
	r.breakPod("prod-ursula-0")
	if notes := r.upgrade("edges.count=1"); !strings.Contains(notes, "both nodes and edges") {
		t.Errorf("the notes do not mention the second step: %s", notes)
	}
	requireSelected("")
	r.setBroken("prod-ursula-0", false)
	r.requireService("prod-ursula-edge")
	if reply, err := wire.New("http://"+r.awaitReady("prod-ursula-edge").Status.PodIP+":4437").Create(t.Context(), "a", nil); err != nil || reply.Status != http.StatusUnauthorized {
		t.Errorf("without a token: %v, %v", reply, err)
	}
	harness.Until(t, "the Deployment has a ready edge", func() bool {
		var edges struct{ Status struct{ ReadyReplicas int } }
		r.api.do(t, "GET", "/apis/apps/v1/namespaces/streams/deployments/prod-ursula-edge", nil, &edges)
		return edges.Status.ReadyReplicas > 0
	})
	r.upgrade("edges.count=1")
	requireSelected("edge")
	r.awaitRollout()
}

func turnOnTLS(t *testing.T, r *release) {
	const values = "nodes.tlsSecret=node-tls,edges.tlsSecret=edge-tls"
	plainEdge := r.awaitReady("prod-ursula-edge")
	r.requireRefusal(values, "with and without TLS")
	r.requireRefusal("clusterTLS=generated", "with and without TLS")
	r.upgrade(values + ",nodes.updateStrategy=OnDelete")
	r.awaitObserved()
	r.allowOutage(true)
	r.api.do(t, "DELETE", pods+"?labelSelector=app.kubernetes.io/component=node", nil, nil)
	before := r.awaitRollout()
	r.allowOutage(false)
	r.upgrade("nodes.updateStrategy=RollingUpdate")
	edge := r.awaitPod("prod-ursula-edge", "is replaced", func(p pod) bool { return p.ready() && p.Metadata.UID != plainEdge.Metadata.UID })
	r.requireService(edge.Metadata.Name)
	if after := r.awaitRollout(); !slices.Equal(before, after) {
		t.Errorf("pods were restarted twice: %v, then %v", before, after)
	}
	r.requireRefusal("nodes.tlsSecret=,edges.tlsSecret=", "keep nodes.tlsSecret")
}

func addAndRemoveNode(t *testing.T, r *release) {
	r.upgrade("nodes.count=4")
	r.ctl("add", "prod-ursula-3="+r.address(3)+":5437")
	r.awaitRollout()
	r.requireService("prod-ursula-3")
	if status := r.ctl("status", "--json"); !strings.Contains(status, `"zone-2"`) {
		t.Errorf("the nodes do not know their zones: %s", status)
	}
	r.requireRefusal("nodes.count=3", "prod-ursula-3 is still ready")
	r.ctl("remove", "prod-ursula-3", "--yes")
	r.awaitPod("prod-ursula-3", "is not ready", func(p pod) bool { return !p.ready() })
	r.upgrade("nodes.count=3")
	r.awaitRollout()
	r.requireService("prod-ursula-0")
}
