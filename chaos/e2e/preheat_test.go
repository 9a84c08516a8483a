package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	preheatLayerSize = 2 << 20
	preheatConfig    = `console: {enabled: true}
egress: {allow: [127.0.0.1/32]}
agents:
  enabled: true
  enroll: ["robot:agent"]
  minsize: 1MiB
  preheat: ["user:dan"]
  rules: [{repositories: [prod/**], tags: ["v*"], hosts: zone=c}]
`
	preheatAccess = `robots: [{name: agent}]
rules:
  - {name: root, who: ["user:ann"], role: admin, repositories: ["**"]}
  - {name: dev, who: ["user:dan", "user:eve"], role: developer, repositories: ["team/**"]}
`
)

// preheatFleet is a cluster with the agents a1 and a2 in the zone a, and b1 in the zone b.
type preheatFleet struct {
	*testing.T
	cluster          *harness.AuthCluster
	leader, follower *harness.Node
	admin            *harness.Client
	a1, a2, b1       *harness.Agent
}

func TestPreheating(t *testing.T) {
	t.Parallel()
	options := harness.Options{NoBalancer: true, DrainDelay: "0s", ExtraYAML: preheatConfig, Env: []string{"REGISTRY_ADMIN_ALLOW=127.0.0.0/8"}}
	f := &preheatFleet{T: t, cluster: harness.NewAuthCluster(t, harness.NewDirectory(t), options, "ann", "dan", "eve")}
	f.cluster.MustApplyRules(preheatAccess)
	leader, others := f.cluster.Roles()
	f.leader, f.follower, f.admin = leader, others[0], harness.NewClient(leader.URL()).WithAuth(harness.User("ann").BasicAuth())
	secret := leader.RotateRobot("agent").Password
	start := func(name string, n *harness.Node, flags ...string) *harness.Agent {
		return harness.StartAgent(t, harness.AgentOptions{Name: name, LogDir: n.LogDir, Registry: n.URL(), Secret: secret, Flags: append(flags, "--zone", name[:1])})
	}
	f.a1, f.a2, f.b1 = start("a1", leader, "--label", "gpu=yes"), start("a2", others[0], "--cache-size", "20MiB"), start("b1", others[1])
	for _, a := range []*harness.Agent{f.a1, f.a2, f.b1} {
		a.WaitEnrolled()
	}
	f.follower.WaitForOutput("3 online", "agent", "list")

	f.expectSelectedHostsGetTheirPlatform()
	f.expectTooLargeLayerFails()
	f.expectPermissions()
	f.expectPullThroughCacheFetches()
	f.expectRuleWaitsForSignature(func() *harness.Agent { return start("c1", leader) })
}

func (f *preheatFleet) push(repository, tag string, size int64) (digest string) {
	digest, err := harness.PushLayers(f.Context(), f.admin, repository, tag, tag, harness.RandomBytes(repository+tag, size), []byte("small"))
	harness.Must(f.T, err)
	return digest
}

// expectCached pulls an image through an agent, which must serve the large layer from its cache.
func (f *preheatFleet) expectCached(a *harness.Agent, repository, tag string) {
	f.Helper()
	before := a.MustStatus().BytesFromCache
	harness.Must(f.T, (&harness.Runtime{Registry: f.follower.URL(), Account: harness.User("ann"), Agent: a.Header()}).Pull(f.Context(), repository, tag))
	harness.Eventually(f.T, 10*time.Second, a.Name+" to count the cached layer", func() error {
		if got := a.MustStatus().BytesFromCache - before; got != preheatLayerSize {
			return fmt.Errorf("got %d bytes", got)
		}
		return nil
	})
}

func downloadedBy(a *harness.Agent) int64 {
	s := a.MustStatus()
	return s.BytesFromPeers + s.BytesFromRegistry
}

func (f *preheatFleet) expectError(text string, args ...string) {
	f.Helper()
	if _, err := f.follower.CLI(args...); err == nil || !strings.Contains(err.Error(), text) {
		f.Errorf("%v: got %v, expected an error with %q", args, err, text)
	}
}

// preheatAs calls the admin API as a user, and expects the text in the response.
func (f *preheatFleet) preheatAs(user, request, text string) {
	f.Helper()
	res, err := harness.NewClientFrom(harness.ListedIP, f.follower.URL()).WithAuth(harness.User(user).BasicAuth()).Expect(f.Context(), http.StatusOK, http.MethodPost,
		"/pontoon.admin.v1.AgentService/Preheat", http.Header{"Content-Type": {"application/connect+json"}}, append([]byte{0, 0, 0, 0, byte(len(request))}, request...))
	if err != nil || !strings.Contains(string(res.Body), text) {
		f.Errorf("%s by %s: got %q and %v, expected %q", request, user, res.Body, err, text)
	}
}

func (f *preheatFleet) expectSelectedHostsGetTheirPlatform() {
	index := harness.Manifest{MediaType: harness.MediaIndex}
	for _, architecture := range []string{"mips", runtime.GOARCH} {
		res, err := f.admin.Expect(f.Context(), http.StatusOK, http.MethodGet, "/v2/team/app/manifests/"+f.push("team/app", architecture, preheatLayerSize), nil, nil)
		harness.Must(f.T, err)
		entry := harness.Describe(harness.MediaManifest, res.Body)
		entry.Platform = map[string]string{"os": runtime.GOOS, "architecture": architecture}
		index.Manifests = append(index.Manifests, entry)
	}
	harness.Must(f.T, f.admin.PutManifest(f.Context(), "team/app", "v1", harness.MediaIndex, index.Encode()))
	var res struct{ Digest string }
	f.follower.DecodeCLI(&res, "preheat", "team/app:v1", "--hosts", "zone=a", "--hosts", "name=*")
	if a1, a2, b1 := downloadedBy(f.a1), downloadedBy(f.a2), downloadedBy(f.b1); a1 != preheatLayerSize || a2 != a1 || b1 != 0 || res.Digest != harness.DigestOf(index.Encode()) {
		f.Fatalf("the agents downloaded %d, %d and %d bytes of %s", a1, a2, b1, res.Digest)
	}
	f.follower.WaitForOutput("3 online; ", "status")
	if got, err := f.leader.Metric("pontoon_agents_layer_bytes_total"); got != 2*preheatLayerSize {
		f.Errorf("the metric is %v: %v", got, err)
	}
	console := harness.NewConsoleClient(f.T)
	console.WaitForPage(f.follower.URL()+"/ui/login", harness.LoginForm(harness.User("ann")), "Log out")
	harness.Must(f.T, console.CheckPage(f.follower.URL()+"/ui/admin/agents", nil, "20.0 MiB"))
	f.expectCached(f.a2, "team/app", runtime.GOARCH)
	f.follower.WaitForOutput(res.Digest, "audit", "--action", "image.preheat", "-o", "json")
	f.expectError("no selected host", "preheat", "team/app:v1", "--hosts", "zone=c")
	f.expectError("expected KEY=VALUE", "preheat", "team/app:v1", "--hosts", "a*")
}

func (f *preheatFleet) expectTooLargeLayerFails() {
	f.push("team/app", "large", 11<<20)
	f.expectError("exit status 1", "preheat", "team/app:large", "--hosts", "name=a2")
	f.preheatAs("ann", `{"repository":"team/app","tag":"large","hosts":"name=a2"}`, "larger than half of the cache (`pontoon agent --cache-size SIZE`)")
}

func (f *preheatFleet) expectPermissions() {
	secret := f.push("secret/app", "v1", preheatLayerSize)
	f.preheatAs("eve", `{"repository":"team/app","tag":"v1"}`, "agents.preheat")
	f.preheatAs("dan", `{"repository":"secret/app","tag":"v1"}`, "permission_denied")
	f.preheatAs("dan", `{"repository":"team/app","digest":"`+secret+`"}`, "not_found")

	// A manifest can name a layer of another repository as a foreign layer.
	before, layer := downloadedBy(f.a1), harness.RandomBytes("secret/appv1", preheatLayerSize)
	harness.Must(f.T, f.admin.PushBlob(f.Context(), "team/app", harness.EmptyConfig))
	config, err := json.Marshal(harness.Describe(harness.MediaConfig, harness.EmptyConfig))
	harness.Must(f.T, err)
	harness.Must(f.T, f.admin.PutManifest(f.Context(), "team/app", "foreign", harness.MediaManifest, fmt.Appendf(nil,
		`{"schemaVersion":2,"config":%s,"layers":[{"mediaType":"application/vnd.oci.image.layer.nondistributable.v1.tar","digest":%q,"size":%d,"urls":["https://layers.invalid/a"]}]}`,
		config, harness.DigestOf(layer), len(layer))))
	if f.preheatAs("dan", `{"repository":"team/app","tag":"foreign","hosts":"gpu"}`, `"doneHosts"`); downloadedBy(f.a1) != before {
		f.Error("an agent got a layer of a repository that the caller may not pull")
	}
}

func (f *preheatFleet) expectPullThroughCacheFetches() {
	upstream := remotetest.New(remotetest.Options{})
	server := httptest.NewServer(upstream)
	f.Cleanup(server.Close)
	f.follower.MustCLI("remote", "create", "up", server.URL)
	f.follower.MustCLI("proxy", "create", "hub", "--remote", "up", "--allow", "**")
	upstream.AddImage("app", "v1", harness.RandomBytes("upstream 1", preheatLayerSize))
	f.follower.MustCLI("preheat", "hub/app:v1", "--hosts", "gpu")
	f.expectCached(f.a1, "hub/app", "v1")

	// A pull that arrives during the fetch waits for the stored layer, and is then redirected.
	image, before := upstream.AddImage("app", "v2", harness.RandomBytes("upstream 2", preheatLayerSize)), downloadedBy(f.a1)
	upstream.Fail(http.MethodGet, image.Layers[0].Digest.String(), 1, remotetest.Slow(500*time.Millisecond))
	harness.Must(f.T, (&harness.Runtime{Registry: f.follower.URL(), Account: harness.User("ann"), Agent: f.a1.Header()}).Pull(f.Context(), "hub/app", "v2"))
	if got := downloadedBy(f.a1) - before; got != preheatLayerSize {
		f.Errorf("the agent downloaded %d bytes of a layer that was being fetched", got)
	}
}

// expectRuleWaitsForSignature sets a tag before a policy denies its pull, and before any host matches the rule.
func (f *preheatFleet) expectRuleWaitsForSignature(startHost func() *harness.Agent) {
	f.push("prod/app", "unmatched", preheatLayerSize)
	digest, signer := f.push("staging/app", "rc", preheatLayerSize), harness.NewSigner(f.T)
	f.follower.MustCLI("promote", "staging/app:rc", "prod/app:v1")
	f.follower.ApplyPolicy(fmt.Sprintf("signers: [{name: release, key: %q}]\n"+
		"require: [{name: signed, repositories: prod/**, tags: v*, signed_by: release, pulls: refuse}]\n", signer.PublicKeyFile))
	f.cluster.MustTransferLeadership(f.leader, f.follower)
	host := startHost()
	f.follower.WaitForOutput("4 online", "agent", "list")
	f.preheatAs("ann", `{"repository":"prod/app","tag":"v1"}`, "permission_denied") // although ann may push
	if got := downloadedBy(host); got != 0 {
		f.Fatalf("the rule preheated %d bytes of an image that a policy denies", got)
	}
	signer.Sign(f.T, f.admin, "prod/app", digest)
	harness.Eventually(f.T, time.Minute, "the rule to preheat the signed image", func() error {
		if got := downloadedBy(host); got != preheatLayerSize {
			return fmt.Errorf("the host has downloaded %d bytes", got)
		}
		return nil
	})
	f.follower.WaitForOutput("system:preheat", "audit", "--action", "image.preheat", "-o", "json")
}
