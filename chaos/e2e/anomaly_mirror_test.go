package e2e

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMirrorThatCopiesADecoyIsReported(t *testing.T) {
	t.Parallel()
	target := httptest.NewServer(remotetest.New(remotetest.Options{}))
	t.Cleanup(target.Close)
	n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{
		InitialNodes: 1, NoBalancer: true, DrainDelay: "0s",
		ExtraYAML: "egress: {allow: [127.0.0.1/32]}\nanomaly: {enabled: true, interval: 1s, decoys: [team/keys]}\n",
	}).Nodes[0]
	harness.Must(t, harness.PushSmall(t.Context(), harness.NewClient(n.URL()), "team/keys", "v1"))
	n.MustCLI("remote", "create", "team/far", target.URL)
	n.MustCLI("mirror", "create", "team/out", "team/**", "team/far:")
	alert, _ := waitForAlert(t, n, "decoy", "system:mirror:team/out pulled the decoy")
	n.WaitForOutput("team/keys", strings.Fields(alert.Evidence)[1:]...)
}
