package clients

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/runbook"
)

// TestClientsReportFreeze verifies that crane and podman, and with LONG=1 docker, show the reason and the end of a
// freeze when a push is denied. Logins and pulls must keep working.
func TestClientsReportFreeze(t *testing.T) {
	t.Parallel()
	names := []string{"crane", "podman"}
	var daemons *clienttools.Daemons
	if harness.Long {
		names, daemons = append(names, "docker"), clienttools.StartDaemons(t)
	}
	s := harness.NewTLSCluster(t, clientRules(names), "owner")
	remote, first := s.BalancerAddr+"/team/app:0.1", newLoginClient(t, "crane", nil, s.ClientEnv)
	harness.Must(t, first.login(s.BalancerAddr, harness.User("owner")))
	_, err := first.push(remote)
	harness.Must(t, err)
	s.Nodes[0].MustCLI("freeze", "create", "**", "--for", "2h", "--reason", "the audit")
	for _, name := range names {
		d := newLoginClient(t, name, daemons, s.ClientEnv)
		harness.Must(t, d.login(s.BalancerAddr, harness.User("owner")))
		_, err := d.push(remote)
		if t.Logf("%s: %v", name, err); !runbook.FrozenPattern.MatchString(fmt.Sprint(err)) {
			t.Errorf("%s does not print the reason and the end of the freeze", name)
		}
		_, err = d.pull(remote)
		harness.Must(t, err)
	}
	for _, n := range s.Nodes {
		n.WaitForOutput("the audit", "freeze", "list")
		if got, err := n.Metric("pontoon_freezes"); got != 1 {
			t.Errorf("%s reports %v freezes, want 1: %v", n.Name, got, err)
		}
	}
	s.Nodes[1].VerifyStoreAndAudit("freeze.set")
}

// TestAPromotionNeedsNoStore promotes a signed index while the store is down. The index has an SBOM whose manifest is
// kept in the store.
func TestAPromotionNeedsNoStore(t *testing.T) {
	t.Parallel()
	b := harness.NewBucket(t)
	d := harness.NewCluster(t, b, harness.Options{DrainDelay: "0s"})
	n := d.Nodes[0]
	image, l := clienttools.PushSigned(t, n, harness.TeamRepo, "rc7"), clienttools.NewLayout(t)
	body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/sbom", Subject: &image.Index,
		Config: new(l.Put(harness.MediaConfig, []byte("{}"))), Layers: []harness.Descriptor{l.Put(harness.MediaLayer, harness.RandomBytes("sbom", 500))}}.Encode()
	large := l.Put(harness.MediaManifest, append(body, strings.Repeat(" ", 100_000)...))
	l.SetRoot(large)
	harness.Must(t, clienttools.NewCrane(t, n.Addr).Push(t.Context(), l, harness.TeamRepo+"@"+large.Digest))

	b.Server.Kill()
	t.Log(d.Nodes[1].MustCLI("promote", harness.TeamRepo+":rc7", "prod/app:v7"))
	b.Restart()
	n.MustCLI("repo", "delete", harness.TeamRepo, "--permanent", "--yes")
	harness.Eventually(t, time.Minute, "the store to recover", func() error {
		return harness.NewClient(n.URL()).Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/prod/app/manifests/"+large.Digest)
	})
	image.Repo, image.Tag, image.Parts[0].Reference = "prod/app", "v7", ":v7"
	image.Parts = append(image.Parts, clienttools.ImagePart{Reference: "@" + large.Digest, Layout: l})
	image.ExpectIntact(n)
	n.VerifyStoreAndAudit()
	n.WaitForOutput("promoted from "+harness.TeamRepo, "audit", "-o", "json")
	d.WaitConverged()
}
