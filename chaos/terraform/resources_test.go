package terraform

import (
	"crypto/x509"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	harness.Must(t, err)
	return string(text)
}

// each returns the same action for the resources of a configuration, except for the given ones.
func each(config, action string, except ...string) map[string]string {
	all := map[string]string{}
	for _, m := range regexp.MustCompile(`resource "(pontoon_\w+)" "(\w+)"`).FindAllStringSubmatch(config, -1) {
		all[m[1]+"."+m[2]] = action
	}
	for _, address := range except {
		delete(all, address)
	}
	return all
}

func TestEveryResourceIsCreatedRepairedImportedAndDestroyed(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, fmt.Sprintf("auth:\n  oidc: [{name: github, profile: github, issuer: %q, audience: %s}]\n", fakes.NewIssuers(t).URL+"/github", fakes.Audience))
	peer := httptest.NewTLSServer(http.NotFoundHandler())
	defer peer.Close()
	config := replace(t, readFile(t, "testdata/all.tf"), "https://PEER", peer.URL)
	empty, supplied := r.run("export"), r.run("robot generate-secret")
	ca := harness.NewCA(t)
	ca.Sign("client", &x509.Certificate{SerialNumber: big.NewInt(2), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	open := func() *workspace {
		w := r.newWorkspace(t, "root", config)
		w.write("robot-secret", supplied)
		w.write("ca.crt", readFile(t, r.caFile))
		w.write("client.crt", readFile(t, filepath.Join(ca.Dir, "client.crt")))
		w.write("client.key", readFile(t, filepath.Join(ca.Dir, "client.key")))
		w.write("trusted_root.json", readFile(t, harness.RepoPath("cmd/internal/objectfile/testdata/trusted_root.json")))
		w.write("cosign.pub", "\ufeff"+strings.ReplaceAll(readFile(t, "testdata/cosign.pub"), "\n", "\r\n"))
		return w
	}
	for _, m := range regexp.MustCompile(`(?m)^## (pontoon_\w+)`).FindAllStringSubmatch(readFile(t, harness.RepoPath("deploy/docs/reference/terraform.md")), -1) {
		expectText(t, config, `resource "`+m[1]+`"`)
	}

	w := open()
	if plan := w.apply(each(config, "created")); strings.Contains(plan, "hunter2") || strings.Contains(plan, "pontoonrobot") {
		t.Errorf("the plan shows a secret:\n%s", plan)
	}
	r.expectLogin("team/ci", w.resources()["pontoon_robot.generated"].Secret, true)
	r.expectLogin("deploy", supplied, true)
	exported := r.run("export")
	expectText(t, exported, "bytes: 1GiB", "newest: 3", "pulled: 1d", "after: 90d", "grace: 7d", "timeout: 1m", "paused: true")

	t.Log("equivalent spellings cause no change")
	w.write("main.tf", replace(t, config,
		`"1024MiB"`, `"1GiB"`, `"24h"`, `"1d", count = "tags"`, `"1w"`, `"168h"`, `"60s"`, `"1m"`, `"80Mbit/s"`, `"10MB"`, peer.URL+`/"`, peer.URL+`"`,
		`["v*", "dev-*"]`, `["dev-*", "v*"]`, `except_tags = []`, `move = ["nobody"]`, `prefix = "hub"`, "prefix = \"hub/**\"\nns = []\nupstream = \"\"\nkeep = \"1w\"",
		`[pontoon_signer.release.name]`, "[\"release\"]\ndepends_on = [pontoon_signer.release]", `.name}:"`, `.name}:team/**"`))
	w.expectEmptyPlan()
	w.write("main.tf", config)

	t.Log("changes by hand are reverted")
	r.run(
		"project update team --visibility public", "project member add team user:ann --role viewer --force", "robot disable team/ci", "robot disable deploy",
		"project immutable add team releases --tags v* --delete anyone", "quota update team --trash 1GiB", "remote update peer --shared",
		"proxy update hub --tag-ttl 1h", "mirror update team/dr --overwrite never", "webhook update team/deploy --format harbor",
	)
	r.edit("access show", "access apply", "user:bob", "user:eve", "base/**", "other/**", "stable-*", "old-*", "refs/heads/main", "refs/heads/other")
	r.edit("retention show --project team", "retention update --project team", "90d", "91d", "0 3 ", "0 4 ")
	r.edit("policy show --project team", "policy apply --project team", "team/signed/**", "team/other/**", "high", "low")
	r.edit("policy show", "policy apply", "ci@example.com", "eve@example.com", "main-.*", "other-.*", "strict", "permissive")
	w.apply(each(config, "updated"))
	r.expectLogin("deploy", supplied, true)

	t.Log("secrets that were changed by hand are replaced")
	other := filepath.Join(t.TempDir(), "other")
	harness.ReplaceFile(t, other, "another secret")
	r.run("remote update peer --password-file "+other, "webhook update team/deploy --secret-file "+other)
	rotated := r.node.IssueCredential("team/ci", "robot", "rotate", "team/ci", "--overlap", "1d")
	w.apply(map[string]string{"pontoon_remote.peer": "updated", "pontoon_webhook.deploy": "updated", "pontoon_robot.generated": "updated"})
	generated := w.resources()["pontoon_robot.generated"].Secret
	r.expectLogin("team/ci", rotated.Password, false)
	r.expectLogin("team/ci", generated, true)

	if got := r.run("export"); got != exported {
		t.Errorf("after the repairs, the export is\n%s\nwant\n%s", got, exported)
	}

	t.Log("another state must import the objects")
	second, imports := open(), ""
	second.expectFailure("apply -auto-approve", "Cannot create pontoon_project team", `import block with id = "team"`, "Cannot create pontoon_remote peer")
	for address, resource := range w.resources() {
		imports += fmt.Sprintf("import {\n  to = %s\n  id = %q\n}\n", address, resource.ID)
	}
	second.write("imports.tf", imports)
	third := r.newWorkspace(t, "root", imports+`provider "pontoon" {}`)
	expectText(t, third.must("plan", "-generate-config-out=generated.tf"), "0 to add, 0 to change, 0 to destroy")
	second.apply(each(config, "imported"))

	t.Log("changes keep the imported secrets")
	otherPeer := httptest.NewTLSServer(http.NotFoundHandler())
	defer otherPeer.Close()
	moved := otherPeer.URL
	second.write("main.tf", replace(t, config, peer.URL, moved, `"developer"`, `"maintainer"`, `source = "team/**"`, `source = "team/app"`))
	second.apply(map[string]string{"pontoon_remote.peer": "updated", "pontoon_webhook.deploy": "updated", "pontoon_robot.generated": "updated", "pontoon_mirror.dr": "updated"})
	r.expectLogin("team/ci", generated, true)
	expectText(t, r.run("mirror show team/dr"), "peer:team/app")

	t.Log("another name or direction replaces the object")
	second.write("main.tf", replace(t, config, peer.URL, moved, `"developer"`, `"maintainer"`, `"readers"`+"\n", `"viewers"`+"\n",
		`source = "team/**"`, `target = "team/app"`, `target = "${pontoon_remote.peer.name}:"`, `source = "${pontoon_remote.peer.name}:app"`))
	second.apply(map[string]string{"pontoon_access_rule.readers": "replaced", "pontoon_mirror.dr": "replaced"})

	second.must("destroy", "-auto-approve")
	r.expectLogin("deploy", supplied, false)
	if got := r.run("export"); got != empty {
		t.Errorf("after destroy, the export is\n%s\nwant\n%s", got, empty)
	}

	t.Log("objects that were deleted outside of the first state are created again")
	w.apply(each(config, "created"))
	r.expectLogin("deploy", supplied, true)
}
