package clients

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const renameRules = `
rules:
  - {name: owners, who: ["user:ann"], role: admin, repositories: [team/**, shop/**]}
  - {name: deploy, who: ["robot:deploy"], role: viewer, repositories: [shop/**]}
  - {name: left, who: ["robot:left"], role: viewer, repositories: [team/**]}
`

// TestClientsPullARenamedRepository renames a signed image's repository twice. A robot of the new project then pulls all three
// names with crane, and with LONG=1 containerd, and cosign verifies both signature formats under each name.
func TestClientsPullARenamedRepository(t *testing.T) {
	t.Parallel()
	programs := []string{"crane"}
	var daemons *clienttools.Daemons
	if harness.Long {
		programs, daemons = append(programs, "ctr"), clienttools.StartContainerd(t)
	}
	s, ctx := harness.NewTLSCluster(t, renameRules, "ann"), t.Context()
	client := func(program string, who harness.Account) loginClient {
		c := newLoginClient(t, program, daemons, s.ClientEnv)
		harness.Must(t, c.login(s.BalancerAddr, who))
		return c
	}
	image := func(repository string) string { return s.BalancerAddr + "/" + repository + ":v1" }
	cosign := clienttools.NewCosign(t, s.BalancerAddr)
	cosign.Env = append(append(cosign.Env, s.ClientEnv...), "DOCKER_CONFIG="+filepath.Join(cosign.Home, ".docker"))
	cosignAs := func(who harness.Account) {
		_, err := cosign.Run(ctx, "login", "-u", who.Name, "-p", who.Password, s.BalancerAddr)
		harness.Must(t, err)
	}
	owner, deploy, left := client("crane", harness.User("ann")), s.Nodes[0].RotateRobot("deploy"), s.Nodes[0].RotateRobot("left")
	pushed, err := owner.push(image("team/ap"))
	harness.Must(t, err)
	cosignAs(harness.User("ann"))
	harness.Must(t, cosign.Sign(ctx, image("team/ap"), false))
	harness.Must(t, cosign.Sign(ctx, image("team/ap"), true))

	s.Nodes[1].MustCLI("repo", "rename", "team/ap", "team/app", "--yes")
	t.Log(s.Nodes[2].MustCLI("repo", "rename", "team/app", "shop/app", "--dry-run"))
	s.Nodes[2].MustCLI("repo", "rename", "team/app", "shop/app", "--yes")

	cosignAs(deploy)
	for _, name := range []string{"team/ap", "team/app", "shop/app"} {
		for _, program := range programs {
			if pulled, err := client(program, deploy).pull(image(name)); pulled != pushed || err != nil {
				t.Errorf("%s pulled %s from %s, want %s: %v", program, pulled, name, pushed, err)
			}
		}
		harness.Must(t, cosign.Verify(ctx, image(name), cosign.PublicKeyFile, false))
		harness.Must(t, cosign.Verify(ctx, image(name), cosign.PublicKeyFile, true))
	}
	for _, program := range programs {
		_, err := client(program, left).pull(image("team/ap"))
		t.Logf("%s with a robot of the old project: %v", program, err)
		if err == nil || strings.Contains(err.Error(), "shop/") {
			t.Errorf("%s: want a denial without the new name", program)
		}
	}
	if _, err := owner.push(image("team/ap")); !strings.Contains(fmt.Sprint(err), "renamed to shop/app") {
		t.Errorf("a push to the old name returned %v, want a denial with the new name", err)
	}
	s.Nodes[0].VerifyStoreAndAudit("repository.rename")
}
