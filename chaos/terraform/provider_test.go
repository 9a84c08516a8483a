package terraform

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestTheExampleOfTheGuideWorks(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, "")
	blocks := regexp.MustCompile("(?ms)^```hcl\n(.*?)^```$").FindAllStringSubmatch(readFile(t, harness.RepoPath("deploy/docs/admin/terraform.md")), -1)
	config := replace(t, blocks[0][1], "registry.example.com", r.BalancerAddr)
	w := r.newWorkspace(t, "root", config)
	w.apply(each(config, "created"))
	r.expectLogin("team/ci", w.must("output", "-raw", "ci_secret"), true)

	t.Log("an imported object is taken over with its first change")
	r.run("project create base --visibility public")
	w.write("base.tf", blocks[1][1])
	w.apply(map[string]string{"pontoon_project.base": "imported"})
	if got := w.resources()["pontoon_project.base"].ManagedBy; got != "" {
		t.Errorf("the import changed the source to %q", got)
	}
	w.write("base.tf", replace(t, blocks[1][1], `"public"`, `"private"`))
	w.apply(map[string]string{"pontoon_project.base": "updated"})
	if got := w.resources()["pontoon_project.base"].ManagedBy; got != "terraform" {
		t.Errorf("the source is %q", got)
	}

	t.Log("an imported robot gets a generated secret once its own is revoked")
	r.node.IssueCredential("base/ci", "robot", "create", "base/ci", "--role", "viewer")
	w.write("robot.tf", "resource \"pontoon_robot\" \"base\" {\nname = \"base/ci\"\nrole = \"viewer\"\n}\n")
	w.must("import", "pontoon_robot.base", "base/ci")
	r.run("robot revoke base/ci")
	w.apply(map[string]string{"pontoon_robot.base": "updated"})
	r.expectLogin("base/ci", w.resources()["pontoon_robot.base"].Secret, true)

	t.Log("an object of another source is taken over at once, so that the source cannot prune it")
	file := filepath.Join(t.TempDir(), "objects.yml")
	harness.ReplaceFile(t, file, "projects: [{name: shop}]\n")
	r.run("apply --yes --source git -f " + file)
	w.write("shop.tf", `resource "pontoon_project" "shop" { name = "shop" }`)
	w.must("import", "pontoon_project.shop", "shop")
	expectText(t, w.apply(map[string]string{"pontoon_project.shop": "updated"}), `"git" -> "terraform"`)
}

func TestAProjectAdminManagesAProject(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, "projects: {creators: ['user:ann']}\n")
	const config = `
resource "pontoon_project" "shop" { name = "shop" }
resource "pontoon_member" "bob" {
  project = pontoon_project.shop.name
  subject = "user:bob"
  role    = "auditor"
}
resource "pontoon_robot" "ci" {
  name = "${pontoon_project.shop.name}/ci"
  role = "developer"
}
`
	r.run("project create first", "project member add first user:ann --role admin") // only admins of some project may call the service
	w := r.newWorkspace(t, "ann", config)
	w.apply(each(config, "created"))

	t.Log("an auditor can plan")
	admin := w.env
	w.env = append(admin[:len(admin):len(admin)], "PONTOON_USERNAME=bob", "PONTOON_PASSWORD="+harness.User("bob").Password)
	w.expectEmptyPlan()
	w.env = append(w.env, "PONTOON_PASSWORD=wrong")
	w.expectFailure("plan", "check the provider's username and password")
	w.env = admin

	w.write("main.tf", config+`resource "pontoon_webhook" "deploy" { name = "shop/deploy" }`)
	w.expectFailure("plan", "url: must not be empty")
	w.write("main.tf", replace(t, config, `"auditor"`, `"boss"`))
	w.expectFailure("plan", "Cannot update pontoon_member shop/user:bob", `role = "boss"`)
	w.write("main.tf", config)
	w.must("destroy", "-auto-approve")
}

func TestValuesMayBeUnknownWhilePlanning(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, "")
	config := `
resource "terraform_data" "address" { input = "` + r.BalancerAddr + `" }
provider "pontoon" { address = terraform_data.address.output }

resource "terraform_data" "later" { input = { name = "team" } }
resource "pontoon_project" "team" { name = terraform_data.later.output.name }
resource "terraform_data" "changing" { input = { size = "1GiB", age = "30d", tag = "v*" } }
resource "pontoon_quota" "team" {
  project = pontoon_project.team.id
  bytes   = terraform_data.changing.output.size
}
resource "pontoon_retention_rule" "dev" {
  name         = "${pontoon_project.team.id}/dev"
  repositories = ["${pontoon_project.team.id}/**"]
  tags         = ["dev-*", terraform_data.changing.output.tag]
  delete       = { after = terraform_data.changing.output.age }
}
resource "pontoon_robot" "ci" {
  name        = "${pontoon_project.team.id}/ci"
  role        = "viewer"
  description = terraform_data.changing.output.tag
}
`
	w := r.newWorkspace(t, "root", config)
	w.apply(each(config, "created"))
	secret := w.resources()["pontoon_robot.ci"].Secret

	// The size resolves to another spelling, and the tag to the same value.
	w.write("main.tf", replace(t, config, `"1GiB", age = "30d"`, `"1024MiB", age = "31d"`))
	w.apply(each(config, "updated", "pontoon_project.team"))
	expectText(t, r.run("retention show"), "31d")
	r.expectLogin("team/ci", secret, true)
}

func TestAnUpdateKeepsIgnoredChanges(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, "")
	const config = `
resource "pontoon_project" "team" {
  name        = "team"
  description = "first"
  visibility  = "public"
  lifecycle { ignore_changes = [visibility] }
}
resource "pontoon_robot" "ci" {
  name        = "${pontoon_project.team.name}/ci"
  description = "first"
  role        = "viewer"
  lifecycle { ignore_changes = [disabled] }
}
resource "pontoon_webhook" "deploy" {
  name   = "${pontoon_project.team.name}/deploy"
  url    = "https://127.0.0.1:1/hook"
  secret = "replaced by hand"
  tags   = ["first"]
  lifecycle { ignore_changes = [secret] }
}
`
	w := r.newWorkspace(t, "root", config)
	w.apply(each(config, "created"))
	file := filepath.Join(t.TempDir(), "secret")
	harness.ReplaceFile(t, file, "the real secret")
	r.run("project update team --visibility private", "robot disable team/ci", "webhook update team/deploy --secret-file "+file)
	before := r.run("export")
	w.write("main.tf", replace(t, config, "first", "second"))
	w.apply(each(config, "updated"))
	if got, want := r.run("export"), replace(t, before, "first", "second"); got != want {
		t.Errorf("the export is\n%s\nwant\n%s", got, want)
	}
	w.write("main.tf", replace(t, config, "first", "second", "replaced by hand", "the real secret", "ignore_changes = [secret]", ""))
	w.must("state", "rm", "pontoon_webhook.deploy")
	w.must("import", "pontoon_webhook.deploy", "team/deploy")
	w.expectEmptyPlan() // the registry compares the secret
}

func TestAFailedDeletionIsExplained(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, 1, "projects: {creators: ['user:ann']}\n")
	const config = `
resource "pontoon_project" "shop" { name = "shop" }
resource "pontoon_project" "empty" { name = "empty" }
resource "pontoon_remote" "peer" {
  name = "${pontoon_project.shop.name}/old"
  url  = "https://127.0.0.1:1"
  # lifecycle
}
resource "pontoon_cache" "hub" {
  prefix = "shop/hub"
  remote = pontoon_remote.peer.name
  allow  = ["**"]
}
`
	r.run("project create other", "project member add other user:ann --role admin")
	w := r.newWorkspace(t, "ann", config)
	w.must("apply", "-auto-approve")

	t.Log("Terraform deletes a renamed remote before it updates the cache")
	w.write("main.tf", replace(t, config, "/old", "/new"))
	w.expectFailure("apply -auto-approve", "still used by cache", "lifecycle { create_before_destroy = true }")
	w.write("main.tf", replace(t, config, "/old", "/new", "# lifecycle", "lifecycle { create_before_destroy = true }"))
	w.apply(map[string]string{"pontoon_remote.peer": "replaced", "pontoon_cache.hub": "updated"})

	t.Log("the creator of a project is already its admin")
	w.write("ann.tf", "resource \"pontoon_member\" \"ann\" {\nproject = \"shop\"\nsubject = \"user:ann\"\nrole = \"admin\"\n}\n")
	w.expectFailure("apply -auto-approve", "remove the resource instead")

	t.Log("an object that the caller may no longer see is not reported as deleted")
	w.must("plan", "-destroy", "-out=saved")
	r.run("project member remove shop user:ann --force", "project member remove empty user:ann --force")
	w.expectFailure("apply saved", "Cannot delete pontoon_cache", "Cannot delete pontoon_project empty", "ann has no permission")
}
