package e2e

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// cluster is a Kubernetes cluster with the fixtures in testdata and an empty namespace pontoon.
type cluster struct {
	*shell
	// machines lists the schedulable machines. The first runs the fixtures, so tests do not drain it.
	machines []string
	// values is the content of values.yaml.
	values map[string]any
	// tags lists the acknowledged pushes.
	tags []push
}

const (
	pontoonRepository = "images.example.com/pontoon"
	// nodePods selects the pods of the StatefulSet.
	nodePods = " -l app.kubernetes.io/name=pontoon"
)

func newCluster(t *testing.T) *cluster {
	kubeconfig := os.Getenv("E2E_KUBECONFIG")
	if kubeconfig == "" {
		t.Fatal("E2E_KUBECONFIG is not set: run make e2e-kubernetes")
	}
	k := &cluster{shell: newShell(t), values: map[string]any{}}
	// The guide changes the context, so the tests use a copy.
	k.env = append(k.env, "KUBECONFIG="+k.dir+"/kubeconfig")
	k.run("kubectl --kubeconfig " + quote(kubeconfig) + " config view --flatten --minify > kubeconfig; chmod 600 kubeconfig")
	k.run("kubectl config set-context --current --namespace pontoon")
	k.machines = strings.Fields(k.run(`kubectl get nodes -l '!node-role.kubernetes.io/control-plane' -o jsonpath='{.items[*].metadata.name}'`))
	if len(k.machines) < 3 {
		t.Fatalf("the cluster has the worker machines %v, expected three", k.machines)
	}
	t.Cleanup(k.describeFailure)
	k.run("kubectl uncordon " + strings.Join(k.machines, " "))
	k.reset()
	k.applyFixture("agent.yaml", cmp.Or(os.Getenv("E2E_BUSYBOX"), "docker.io/library/busybox:1.37"))
	self, err := os.Executable()
	k.must(err)
	k.applyFixture("s3.yaml", k.load(k.newImage().busybox().program("versitygw", "versitygw").save("e2e.test/s3", sleeper), k.machines[0]))
	k.applyFixture("client.yaml", k.load(k.newImage().busybox().program(self, "client").save("e2e.test/client", sleeper), k.machines[0]))
	k.set(k.block("kubernetes.md", "Install", "yml", 0), "s3: "+k.newBucket())
	k.useImage("pontoon")
	return k
}

// reset deletes the objects of the previous test. It deletes pods first, because the namespace controller would otherwise
// pause for half of their grace period.
func (k *cluster) reset() {
	k.run(`kubectl delete statefulset,job --all --cascade=orphan
		kubectl delete pod --all --grace-period=1
		kubectl -n shop delete pod --all --grace-period=1
		kubectl delete clusterrole,clusterrolebinding pontoon:pontoon:{audience,agent,review} --ignore-not-found
		kubectl delete namespace pontoon pontoon-agent shop --ignore-not-found
		kubectl create namespace pontoon
		kubectl label namespace pontoon pod-security.kubernetes.io/enforce=restricted`)
}

func (k *cluster) describeFailure() {
	if k.t.Failed() {
		out, err := k.try(nil, `set +e; exec 2>&1; kubectl get pods,pvc -o wide; kubectl get events -A --field-selector type=Warning | tail -20
			kubectl logs -l app.kubernetes.io/instance=pontoon --prefix --tail 10 | cut -c-300
			kubectl -n pontoon-agent logs -l app.kubernetes.io/instance=pontoon --prefix --tail 10 | cut -c-300`)
		k.t.Log(out, err)
	}
}

// applyFixture applies a file of testdata in the namespace e2e, and waits for its pods.
func (k *cluster) applyFixture(name, image string, replacements ...string) {
	k.t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	k.must(err)
	replacer := strings.NewReplacer(append(replacements, "IMAGE", image, "MACHINE", k.machines[0])...)
	k.pipe(strings.NewReader(replacer.Replace(string(text))), `kubectl -n e2e rollout status --timeout 10m "$(kubectl -n e2e apply -f - -o name | grep -F .apps/)"`)
}

// on runs a script as root on a machine.
func (k *cluster) on(machine string, stdin io.Reader, script string) string {
	k.t.Helper()
	return k.pipe(stdin, onMachine(machine, script))
}

// onMachine returns the command that runs a script as root on a machine.
func onMachine(machine, script string) string {
	agent := "$(kubectl -n e2e get pod -l app=agent --field-selector spec.nodeName=" + machine + " -o name)"
	return "kubectl -n e2e exec -i " + agent + " -- nsenter -t 1 -m -n /bin/sh -ec " + quote("export PATH=/usr/local/bin:/usr/bin:/bin\n"+script)
}

// onWithFiles is like on, but first copies files from the test's folder to the script's folder, which is on its PATH.
func (k *cluster) onWithFiles(machine, files, script string) {
	k.t.Helper()
	k.run("tar -chf files.tar " + files)
	k.on(machine, strings.NewReader(k.read("files.tar")), "mkdir -p /var/lib/e2e; cd /var/lib/e2e; tar -xf -; PATH=$PWD:$PATH\n"+script)
}

// load imports an image on the machines that lack it, and returns its name.
func (k *cluster) load(a archive, machines ...string) string {
	k.t.Helper()
	for _, machine := range machines {
		if k.on(machine, nil, "ctr -n k8s.io images list -q name=="+a.name) == "" {
			k.on(machine, bytes.NewReader(a.content), "ctr -n k8s.io images import -")
		}
	}
	return a.name
}

// useImage sets the image to one with the named program, and returns its name.
func (k *cluster) useImage(program string) string {
	name := k.load(k.pontoonImage(program, pontoonRepository), k.machines...)
	k.set("image: {tag: " + strings.TrimPrefix(name, pontoonRepository+":") + "}")
	return name
}

const s3Endpoint = "http://s3.e2e.svc:7070"

// newBucket creates a bucket and returns its chart values.
func (k *cluster) newBucket() string {
	name := "b" + strings.ToLower(rand.Text())
	k.run("kubectl -n e2e exec deployment/s3 -- mkdir /data/" + name)
	return fmt.Sprintf("{bucket: %s, region: us-east-1, regionEndpoint: %q, forcepathstyle: true}", name, s3Endpoint)
}

// set merges YAML documents into values.yaml.
func (k *cluster) set(documents ...string) {
	k.t.Helper()
	for _, document := range documents {
		var values map[string]any
		k.must(yaml.Unmarshal([]byte(document), &values))
		merge(k.values, values)
	}
	text, err := yaml.Marshal(k.values)
	k.must(err)
	k.write("values.yaml", string(text))
}

// merge merges from into to. A null value deletes its key.
func merge(to, from map[string]any) {
	for key, value := range from {
		section, isSection := value.(map[string]any)
		if existing, ok := to[key].(map[string]any); ok && isSection {
			merge(existing, section)
		} else if to[key] = value; value == nil {
			delete(to, key)
		}
	}
}

// apply installs or upgrades the release with further values, as the guide does.
func (k *cluster) apply(documents ...string) {
	k.t.Helper()
	k.set(documents...)
	k.run(k.guide("Install", 0))
}

// awaitVoters waits until the cluster has exactly n pods and n members, all of which are ready voters.
func (k *cluster) awaitVoters(n int) {
	k.t.Helper()
	k.await(fmt.Sprintf(`[ "$(kubectl get pod %s -o name | wc -l)" = %d ]
		kubectl wait pod %[1]s --for condition=Ready
		kubectl exec pontoon-0 -- pontoon status --wait 30s --tolerance %[3]d
		kubectl exec pontoon-0 -- pontoon cluster members -o json | jq -e '.members | length == %[2]d and all(.voter and .reachable)'`, nodePods, n, n/2))
}

// These scripts print state that an operation must not change.
const (
	memberIDs = `kubectl exec pontoon-0 -- pontoon cluster members -o json | jq -r '.members[].id' | sort`
	podIDs    = `kubectl get pod pontoon-0 pontoon-1 pontoon-2 -o jsonpath='{.items[*].metadata.uid} {.items[*].status.containerStatuses[0].restartCount}'`
	secrets   = `kubectl get secret pontoon-cluster pontoon-users -o jsonpath='{.items[*].data}'; kubectl exec pontoon-0 -- pontoon cluster ca`
)

// useRelease sets the image of a release, given by its short hash, and returns the path of its chart.
func (k *cluster) useRelease(commit string) string {
	k.useImage("pontoon-" + commit)
	return k.run(k.listReleases()+" | sed -n 's/^"+commit+" //p'") + "/deploy/chart"
}

// usePreviousRelease calls useRelease for the latest release.
func (k *cluster) usePreviousRelease() string {
	return k.useRelease(k.run(k.listReleases() + " | tail -1 | cut -d' ' -f1"))
}

// listReleases returns a script that prints the short hash and the source directory of each release.
func (k *cluster) listReleases() string {
	return `cd -P deploy/..; XDG_CACHE_HOME=` + quote(k.dir) + ` .ci/releases`
}
