package e2e

import (
	"archive/tar"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"testing"
)

const (
	agentsPage = "peer-to-peer-kubernetes.md"
	helloImage = nodePortHost + "/shop/hello:v1"
	// machineState prints what agents change on a machine.
	machineState = `find /etc/containerd/certs.d -type f -exec sha256sum {} + | sort; find /etc/containerd/certs.d | sort; find /var/lib/kubelet/pods -name agent.key`
)

func TestAgentsShareAPrivateLayerAndRestoreTheMachines(t *testing.T) {
	const layerSize = 32 << 20
	k := newCluster(t)
	k.machines = k.machines[:3]
	k.apply(k.block("kubernetes.md", "Run a pod from the registry", "yml", 0), "metrics: {enabled: true}")
	large, content := k.newImage(), make([]byte, layerSize)
	rand.Read(content)
	large.add(tar.Header{Name: "large", Mode: 0o644}, content)
	k.pushHello(large)
	k.trustRegistry()
	createSecret, _, _ := strings.Cut(k.guide("Run a pod from the registry", 1), "kubectl -n shop run")
	k.run(createSecret)
	size, err := strconv.ParseFloat(k.run("skopeo inspect --raw --retry-times 10 --cert-dir certs docker://localhost:5000/shop/hello:v1 | jq '.layers[0].size'"), 64)
	k.must(err)
	// One machine has a hosts.toml of its own. The others have only ca.crt.
	ownHosts := "/etc/containerd/certs.d/" + nodePortHost + "/hosts.toml"
	k.on(k.machines[0], strings.NewReader("# By hand.\nserver = \"https://"+nodePortHost+"\"\nca = \"ca.crt\"\n"), "cat > "+ownHosts)
	t.Cleanup(func() { _, _ = k.try(nil, onMachine(k.machines[0], "rm "+ownHosts)) }) // other tests use this host
	before := map[string]string{}
	for _, machine := range k.machines {
		before[machine] = k.on(machine, nil, machineState)
	}

	t.Log("one value turns the agents on")
	k.run("kubectl create secret docker-registry own-image --docker-server images.example.com --docker-username a --docker-password b")
	k.run("kubectl label node " + strings.Join(k.machines, " ") + " --overwrite topology.kubernetes.io/zone=e2e")
	k.set("imagePullSecrets: [own-image]", k.block(agentsPage, "Turn the agents on", "yml", 0))
	k.run(k.block(agentsPage, "Turn the agents on", "sh", 0))
	k.expect("kubectl -n pontoon-agent get secret own-image -o jsonpath='{.type}'", "kubernetes.io/dockerconfigjson")
	k.expect(`kubectl get namespace pontoon -o jsonpath='{.metadata.labels.pod-security\.kubernetes\.io/enforce}'`, "restricted")
	k.await(strings.TrimSpace(k.block(agentsPage, "Turn the agents on", "sh", 1)) + ` -o json |
		jq -e '[.agents[] | select(.online and .zone == "e2e" and .labels["kubernetes.io/hostname"] == .name and (.problem // "") == "")] | length == 3'`)
	k.run("kubectl -n pontoon-agent exec daemonset/pontoon-agent -- pontoon doctor")

	t.Log("pods start on three machines")
	start := k.sentBytes()
	k.startHello("first", k.machines...)
	sent := k.sentBytes()
	copies := (sent - start) / size
	t.Logf("the registry sent %.3f copies of %.0f bytes", copies, size)
	if copies < 1 || copies > 1.1 {
		t.Errorf("want one copy:\n%s", k.run(`kubectl -n pontoon-agent get pod -o name | xargs -n 1 kubectl -n pontoon-agent logs
			for n in 0 1 2; do kubectl -n pontoon logs pontoon-$n | grep -E 'tracker|hello/blobs' || true; done`))
	}

	t.Log("a layer that the agents hold needs the pull secret")
	machine := k.machines[1]
	k.removeHello(machine)
	k.run("kubectl -n shop run no-secret --image " + helloImage + ` --overrides '{"spec": {"nodeName": "` + machine + `"}}'`)
	k.await("kubectl -n shop get pod no-secret -o jsonpath='{.status.containerStatuses[0].state.waiting.message}' | grep -Ei '401|authoriz|denied'")
	k.run("kubectl -n shop delete pod no-secret --grace-period 1")
	k.startHello("cached", machine)
	if more := k.sentBytes() - sent; more > size/10 {
		t.Errorf("the registry sent %.0f bytes, so the agent did not hold the layer", more)
	}

	t.Log("only the agents' service account enrolls, and it reads no image")
	const enroll = "/pontoon.agent.v1.SwarmService/Enroll --header 'Content-Type: application/json' --data {}"
	for _, c := range []struct{ account, request, want string }{
		{"-n pontoon-agent pontoon-agent", enroll, "400"}, // logged in, but the request is empty
		{"-n shop default", enroll, "403"},
		{"-n pontoon-agent pontoon-agent", "/v2/shop/hello/manifests/v1", "401"},
	} {
		token := k.run("kubectl create token --audience pontoon-agent " + c.account)
		curl := fmt.Sprintf(`curl -sS -o /dev/null -w '%%{http_code}' --cacert /var/lib/e2e/certs/ca.crt -u "agent:$(cat)" https://%s%s`, nodePortHost, c.request)
		if got := k.on(machine, strings.NewReader(token), curl); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}

	t.Log("a hung agent is restarted, and does not fail a pull")
	k.removeHello(machine)
	ownAgent := "kubectl -n pontoon-agent get pod --field-selector spec.nodeName=" + machine + " -o jsonpath='{.items[0].status.containerStatuses[0].%s}'"
	k.on(machine, nil, "ctr -n k8s.io tasks kill --signal SIGSTOP "+strings.TrimPrefix(k.run(fmt.Sprintf(ownAgent, "containerID")), "containerd://"))
	k.startHello("hung", machine)
	k.await(`[ "$(` + fmt.Sprintf(ownAgent, "restartCount") + `)" != 0 ]; kubectl -n pontoon-agent wait pod --all --for condition=Ready`)
	k.expect("kubectl -n shop get events --field-selector involvedObject.name=hung-"+machine+",reason=Failed -o jsonpath='{.items[*].message}'", "")

	t.Log("turning the value off restores the machines")
	k.set(k.block(agentsPage, "Turn the agents off", "yml", 0))
	k.run(k.block(agentsPage, "Turn the agents off", "sh", 0))
	for _, machine := range k.machines {
		k.await(onMachine(machine, `[ -z "$(find /var/lib/kubelet/pods -name agent.key)" ]`))
		k.expect(onMachine(machine, machineState), before[machine])
	}
	k.removeHello(machine)
	k.startHello("direct", machine)
}

// sentBytes returns the bytes of blobs that the nodes have sent to clients and agents.
func (k *cluster) sentBytes() (sum float64) {
	k.t.Helper()
	for n := range 3 {
		for line := range strings.Lines(k.run(fmt.Sprintf("kubectl get --raw /api/v1/namespaces/pontoon/pods/pontoon-%d:5001/proxy/metrics", n))) {
			if text, ok := strings.CutPrefix(line, `pontoon_blob_bytes_total{direction="sent"} `); ok {
				bytes, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
				k.must(err)
				sum += bytes
			}
		}
	}
	return sum
}

// startHello starts a pod with the pull secret on each machine at the same time, and waits until they are ready.
func (k *cluster) startHello(name string, machines ...string) {
	k.t.Helper()
	var pods strings.Builder
	for _, machine := range machines {
		fmt.Fprintf(&pods, `{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "%s-%s"}, "spec": {"nodeName": %[2]q,
			"imagePullSecrets": [{"name": "pontoon"}], "containers": [{"name": "hello", "image": %q, "imagePullPolicy": "Always"}]}}`, name, machine, helloImage)
	}
	k.pipe(strings.NewReader(pods.String()), "kubectl -n shop create -f -; kubectl -n shop wait pod --all --for condition=Ready --timeout 10m")
}

// removeHello deletes the pods of the image, and the image with its layer from one machine.
func (k *cluster) removeHello(machine string) {
	k.t.Helper()
	k.run("kubectl -n shop delete pod --all --grace-period 1")
	// containerd also lists the image under its digest and its ID.
	k.on(machine, nil, `digest=$(ctr -n k8s.io images list | awk '$1 == "`+helloImage+`" { print $3 }')
		ctr -n k8s.io images list | awk -v digest="$digest" '$3 == digest { print $1 }' | xargs ctr -n k8s.io images remove --sync`)
}
