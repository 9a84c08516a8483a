package e2e

import (
	"regexp"
	"strings"
	"testing"
)

// nodePortHost is the registry's host in "Run a pod from the registry".
const nodePortHost = "registry.example.com:30500"

// pushHello adds busybox to an image, and pushes it as the guide does. The port stays forwarded until the test ends.
func (k *cluster) pushHello(i *image) {
	k.write("image.tar", string(i.busybox().save("hello", sleeper).content))
	forward := k.command(k.t.Context(), "exec > forward.log\n"+k.guide("Push an image", 0))
	k.must(forward.Start())
	k.t.Cleanup(func() { _ = forward.Wait() }) // it was killed
	k.await("grep 'Forwarding from 127.0.0.1' forward.log")
	k.run(k.guide("Push an image", 1))
}

// trustRegistry lets every machine resolve nodePortHost and trust its certificate.
func (k *cluster) trustRegistry() {
	for _, machine := range k.machines {
		address := k.run("kubectl get node " + machine + ` -o jsonpath='{.status.addresses[?(@.type=="InternalIP")].address}'`)
		k.onWithFiles(machine, "certs", "echo "+address+" registry.example.com >> /etc/hosts\n"+k.guide("Run a pod from the registry", 0))
	}
}

func TestPodsPullWithASecretAndWithTheCredentialProvider(t *testing.T) {
	k := newCluster(t)
	withPort := strings.NewReplacer("registry.example.com", nodePortHost).Replace
	k.apply(k.block("kubernetes.md", "Run a pod from the registry", "yml", 0), k.block("kubernetes.md", "Administer", "yml", 0),
		withPort(k.block("auth/kubelet.md", "With the Helm chart", "yml", 0)))
	k.expect(`kubectl logs pontoon-0 | grep -c '"level":"WARN".*lowered' || true`, "0")

	k.pushHello(k.newImage())

	t.Log("the user admin is an administrator")
	k.run("pontoon robot create by-admin --role viewer --repositories '**' --registry localhost:5000 --registry-ca certs/ca.crt")

	t.Log("a pull secret")
	k.trustRegistry()
	k.run(k.guide("Run a pod from the registry", 1))

	t.Log("the credential provider")
	machine := k.machines[1]
	k.write("kubelet-provider.yaml", withPort(k.read("deploy/access/kubelet-provider.yaml")))
	k.run(`ln -s "$(command -v pontoon)" pontoon`)
	flags := regexp.MustCompile("--image-credential-provider-[^`]*").FindAllString(k.read("deploy/docs/admin/auth/kubelet.md"), 2)
	k.onWithFiles(machine, "pontoon kubelet-provider.yaml", k.block("auth/kubelet.md", "Configure Kubernetes", "sh", 0)+
		`echo 'KUBELET_EXTRA_ARGS="`+strings.Join(flags, " ")+`"' >> /etc/default/kubelet`)
	// The restart can end the connection that carries the command. The pull below shows whether it worked.
	_, _ = k.try(nil, onMachine(machine, `if [ -e /run/kubelet.pid ]; then kill "$(cat /run/kubelet.pid)"; else systemctl restart kubelet; fi`))
	k.run("kubectl -n shop run no-secret --image " + nodePortHost + `/shop/hello:v1 --image-pull-policy Always --overrides '{"spec": {"nodeName": "` + machine + `"}}'`)
	k.await("kubectl -n shop get pod no-secret | grep -E 'ErrImagePull|ImagePullBackOff'")
	k.write("access.yml", k.block("auth/kubelet.md", "Configure the registry", "yaml", 1)+
		`  - {name: admins, who: ["user:admin"], role: admin, repositories: ["**"]}`+"\n"+
		`  - {name: initial, who: ["login:htpasswd"], role: maintainer, repositories: ["**"]}`+"\n")
	k.await(k.guide("Administer", 0)) // pontoon-0 may be on the machine whose kubelet restarts
	k.await("kubectl -n shop wait pod/no-secret --for condition=Ready")
}

func TestReinstallKeepsSecretsAndImages(t *testing.T) {
	k := newCluster(t)
	k.apply()
	k.pushSome()
	before := k.run(secrets)
	k.run(k.guide("Uninstall", 0))
	k.run("kubectl wait pod --for delete --timeout 15m" + nodePods)
	k.expect("kubectl get events --field-selector reason=FailedPreStopHook -o name", "")
	k.apply()
	k.expect(secrets, before)
	k.verify()
}

func TestApplyingTheRenderedChartKeepsSecrets(t *testing.T) {
	k := newCluster(t)
	apply := k.guide("Argo CD and helm template", 0)
	const jobsDone = "kubectl wait job --all --for condition=Complete --timeout 15m"
	k.run(apply + jobsDone)
	k.awaitVoters(3)
	before, pods := k.run(secrets), k.run(podIDs)
	k.withoutFailures("apply twice", func() {
		k.run(apply + "kubectl delete job --all\n" + apply + jobsDone)
	})
	k.expect(secrets, before)
	k.expect(podIDs, pods)

	t.Log("a deleted cluster secret is not replaced, even if no pod is ready")
	k.run("kubectl delete secret pontoon-cluster; kubectl delete job --all; kubectl scale statefulset pontoon --replicas 0")
	k.run("kubectl wait pod --for delete --timeout 15m" + nodePods)
	k.run(apply)
	k.await("kubectl logs -l app.kubernetes.io/component=secrets | grep 'restore the Secret'")
	k.expect("kubectl get secret pontoon-cluster --ignore-not-found", "")
}

func TestRenderedChartKeepsTheSecretsOfThePreviousRelease(t *testing.T) {
	k := newCluster(t)
	k.upgradeRenderedChart(k.usePreviousRelease())
}

// The chart of 18b9dbf rendered the generated Secrets, so kubectl has applied them.
func TestPruningKeepsTheSecretsThatAnEarlierChartRendered(t *testing.T) {
	k := newCluster(t)
	k.upgradeRenderedChart(k.useRelease("18b9dbf"))
}

// upgradeRenderedChart applies an earlier chart and then the current chart, and prunes. The Secrets must not change.
func (k *cluster) upgradeRenderedChart(earlier string) {
	apply := k.guide("Argo CD and helm template", 0)
	k.run(strings.Replace(apply, "deploy/chart", earlier, 1))
	k.awaitVoters(3)
	before := k.run(secrets)
	k.useImage("pontoon")
	k.withoutFailures("apply the new chart", func() {
		k.run(apply + "kubectl wait job --all --for condition=Complete --timeout 15m; kubectl rollout status statefulset/pontoon")
	})
	const prune = "kubectl apply --prune --prune-allowlist core/v1/Secret -l app.kubernetes.io/instance=pontoon"
	k.run(strings.Replace(apply, "kubectl apply", prune, 1))
	k.expect(secrets, before)
}

func TestASlowLayerPassesTheIngress(t *testing.T) {
	k := newCluster(t)
	flag := regexp.MustCompile("--entryPoints[^`]*").FindString(k.read("deploy/docs/admin/kubernetes.md"))
	traefik := k.load(k.newImage().program("traefik", "traefik").save("e2e.test/traefik", sleeper), k.machines[0])
	k.applyFixture("traefik.yaml", traefik, "TIMEOUT_FLAG", flag)
	k.run(`openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=registry -addext subjectAltName=DNS:registry.example.com -keyout tls.key -out tls.crt
		kubectl create secret tls registry-tls --cert tls.crt --key tls.key`)
	controller := k.run("kubectl -n e2e get pod -l app=traefik -o jsonpath='{.items[0].status.podIP}'")
	k.apply(strings.Replace(k.block("kubernetes.md", "Ingress", "yml", 0), "10.244.7.0/24", controller+"/32", 1))
	c := client{Host: "registry.example.com", Address: "traefik.e2e.svc:443", Password: k.run(password), CA: k.read("tls.crt")}
	k.await("echo unknown | " + k.script(c, "verify") + " 2>&1 | grep _UNKNOWN") // the registry's error shows that the route works
	k.run(k.script(c, "slow"))
}

func TestThePlainManifestsRunARegistry(t *testing.T) {
	k := newCluster(t)
	k.run("kubectl -n e2e exec deployment/s3 -- sh -c 'rm -rf /data/my-layers; mkdir /data/my-layers'; kubectl delete namespace pontoon")
	k.write("kubernetes.yaml", strings.NewReplacer("ghcr.io/pontoon-registry/pontoon:latest", k.useImage("pontoon"),
		"bucket: my-layers", "bucket: my-layers\n        forcepathstyle: true\n        regionendpoint: "+s3Endpoint).Replace(k.read("deploy/kubernetes.yaml")))
	k.write("my-key-file", "my-key")
	k.write("htpasswd", "admin:$2b$05$2794wm9mRKC7A2TpCwGjTuCosFXFDifpQnKhUwaUR7fG3X9C78y0u\n") // the password is "password"
	k.run(k.guide("Without Helm", 0) + "kubectl create secret generic pontoon-users --from-literal password=password")
	k.awaitVoters(3)
	k.pushSome()
}
