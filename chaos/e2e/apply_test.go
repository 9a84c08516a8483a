package e2e

import (
	"bufio"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// exportedFiles are the rule files of the first registry. KEYS is the directory of keys and certificates.
var exportedFiles = map[string]string{
	"access.yml": `groups: {sre: [user:ann]}
rules:
  - {name: operators, who: group:sre, role: admin, repositories: "**"}
  - {name: deploy, who: [robot:deploy, robot:old], role: developer, repositories: "**", tags: dev-*}
protect:
  - {name: stable, repositories: "**", tags: stable*, except_tags: stable-rc, move: group:sre, delete: nobody}
robots:
  - {name: deploy, description: Deploys, from: 127.0.0.2/32, trust: {issuer: ci, claims: {sub: deploy}}}
  - {name: old}
`,
	"retention.yml": `schedule: "0 3 1 1 *"
approve_above: 20%
rules:
  - {name: releases, repositories: "**", except_repositories: scratch/**, tags: v*, except_tags: "*-rc", keep: always}
  - {name: scratch, repositories: scratch/**, tags: "*", delete: now}
`,
	"team-retention.yml": `schedule: "0 4 1 1 *"
rules:
  - name: dev
    repositories: team/**
    tags: dev-*
    keep: {newest: 5, last_pulled: 2, count: images, pushed: 36h, pulled: 30d}
    delete: {after: 7d}
    delete_replaced: {after: 1d}
`,
	"policy.yml": `signers:
  - {name: release, key: KEYS/cosign.pub, repositories: team/**}
  - {name: corp, certificate: {roots: KEYS/ca.pem, subject: ci@example.com}}
  - {name: ci, keyless: {trusted_root: KEYS/trusted_root.json, issuer: "https://ci.test", subject_pattern: .*}}
  - {name: acme, notation: {trust_policy: KEYS/notation/trustpolicy.json}}
require:
  - {name: signed, repositories: team/**, tags: prod-*, signed_by: [release, acme], pulls: refuse}
gates:
  - {name: sound, repositories: bank/**, tags: prod-*, severity: high, ignore_unfixed: true, grace: 7d, unscanned: deny, project_exemptions: deny}
  - {name: pulled, repositories: bank/**, tags: test-*, severity: high, pushes: allow, pulls: deny}
`,
	"team-policy.yml": `signers: [{name: own, key: KEYS/cosign.pub}]
require: [{name: own, tags: own-*, signed_by_all: own}]
gates: [{name: own, tags: own-*, severity: critical}]
`,
	"password": "upstream password\n", "signing-key": "signing key\n",
}

// exportedCommands set up the first registry without pontoon apply. DIR holds exportedFiles.
const exportedCommands = `access apply DIR/access.yml --remove-rule initial --yes
robot disable old
project create team --description Payments
project create base --visibility public
project member add team user:bob --role developer
project member add base group:sre --role admin
project immutable add team releases --tags v* --except-tags *-rc --repositories team/app --delete anyone
retention update DIR/retention.yml --yes
retention update DIR/team-retention.yml --project team --yes
policy apply DIR/policy.yml --yes
policy apply DIR/team-policy.yml --project team --yes
quota update * --bytes 1.5TB --trash 10GiB --unreferenced 3TB
quota update small --tags 1
remote create up UPSTREAM --user ann --password-file DIR/password --ca-file DIR/upstream.pem --client-cert-file CLIENT.crt --client-key-file CLIENT.key --requests 500.5 --bandwidth 800Mbit/s --shared
remote create team/ecr UPSTREAM --ecr --aws-region eu-west-1 --aws-role arn:aws:iam::123456789012:role/pull --aws-external-id external
proxy create hub --remote up --upstream library --allow library/app --ns docker.io --tag-ttl 0 --max-stale 1d --keep 0 --size 1GiB --keep-removed-tags
proxy create slow --remote up --allow ** --min-age 3d
mirror create team/dr team/** up:copy/** --tag v* --except-tag *-rc --overwrite never --delete --bandwidth 50MiB/s --requests 100
mirror create team/yearly team/** up: --no-events --schedule @yearly --paused
mirror create base/app up:library/app base/vendor
webhook create team/ci RECEIVER/hook?token=1 --repositories team/app --action tag.push,tag.delete --format distribution --secret-file DIR/signing-key --header X-Token:token --tag v* --except-tag *-rc --timeout 1m --all-pushes --http-proxy`

// exportSetup holds the services that both registries use.
type exportSetup struct {
	t        *testing.T
	upstream *remotetest.Registry
	receiver *fakes.Receiver
	options  harness.Options
	// robots holds the accounts of the robots, and secrets the environment that the export needs.
	robots  map[string]harness.Account
	secrets []string
}

// TestAnExportRecreatesTheRegistry exports a registry that uses every option, and applies the export to an empty one.
func TestAnExportRecreatesTheRegistry(t *testing.T) {
	t.Parallel()
	s := &exportSetup{
		t: t, upstream: remotetest.New(remotetest.Options{User: "ann", Password: "upstream password"}),
		receiver: fakes.NewReceiver(t, func(string) int { return http.StatusOK }),
		options: harness.Options{
			InitialNodes: 1, NoBalancer: true, NoAccessLog: true, DrainDelay: "0s",
			ExtraYAML: "egress: {allow: [127.0.0.1/32]}\n",
			Env:       []string{"AWS_EC2_METADATA_DISABLED=true", "REGISTRY_AUTH_OIDC=[{name: ci, audience: registry, issuer: '" + fakes.NewIssuers(t).URL + "/ci'}]"},
		},
	}
	first, second := s.newNode(), s.newNode()
	s.configure(first)
	exported := first.MustCLI("export")
	plain := first.MustCLI("export", "--plain-names")
	// These keys name files, or appear only in hand-written files.
	unused := []string{"file", "value", "trust_policy", "trust_store"}
	for _, key := range regexp.MustCompile(`(?m)^ +"([a-z_]+)": \{"(description|\$ref)"`).FindAllStringSubmatch(first.MustCLI("apply", "--schema"), -1) {
		if !slices.Contains(unused, key[1]) && !regexp.MustCompile(`\b`+key[1]+`:`).MatchString(exported+plain) {
			t.Errorf("the first registry does not use %s", key[1])
		}
	}
	for _, variable := range s.secrets {
		if _, secret, _ := strings.Cut(variable, "="); strings.Contains(exported, strings.TrimSpace(secret)) && secret != "external" {
			t.Errorf("the export contains %s", variable)
		}
	}

	s.apply(second, exported, "--yes")
	s.pushDescribed(second)
	s.apply(second, exported, "--yes")
	if again := second.MustCLI("export"); again != exported {
		t.Fatalf("the first export is\n%s\nbut the second is\n%s", exported, again)
	}
	s.apply(second, exported, "--check", "--prune")
	s.apply(second, plain, "--check", "--prune")
	s.apply(second, second.MustCLI("export", "-o", "json"), "--check", "--prune")
	if out := s.apply(first, exported, "--take-over", "--yes"); !regexp.MustCompile(`applied: \d+ taken over, \d+ unchanged`).MatchString(out) {
		t.Errorf("the export changed its own registry:\n%s", out)
	}
	s.expectBehavior(first, "v1")
	s.expectBehavior(second, "v2")
}

// TestApplyDoesOnlyWhatWasConfirmed changes the registry while the command waits for confirmation.
func TestApplyDoesOnlyWhatWasConfirmed(t *testing.T) {
	t.Parallel()
	n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s"}).Nodes[0]
	file := filepath.Join(t.TempDir(), "quotas.yml")
	harness.ReplaceFile(t, file, "quotas: [{project: a, tags: 1}, {project: b, tags: 1}]\n")
	cmd := exec.CommandContext(t.Context(), harness.Binary(t), "apply", "-f", file, "--take-over", "--config", n.ConfigFile)
	stdin, err := cmd.StdinPipe()
	harness.Must(t, err)
	stderr, err := cmd.StderrPipe()
	harness.Must(t, err)
	harness.Must(t, cmd.Start())
	output := bufio.NewReader(stderr)
	_, err = output.ReadString('?')
	harness.Must(t, err)
	n.MustCLI("quota", "update", "b", "--tags", "2")
	_, err = io.WriteString(stdin, "y\n")
	harness.Must(t, err)
	message, err := io.ReadAll(output)
	harness.Must(t, err)
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 4 || strings.Contains(n.MustCLI("export"), "tags: 1") {
		t.Errorf("got %v: %s\nThe registry has\n%s", err, message, n.MustCLI("export"))
	}
}

func (s *exportSetup) newNode() *harness.Node {
	return harness.NewAuthCluster(s.t, harness.NewDirectory(s.t), s.options, "ann", "bob", "eve").Nodes[0]
}

// pushDescribed creates the repository that has a description. Until then, pontoon apply skips the description.
func (s *exportSetup) pushDescribed(n *harness.Node) {
	harness.NewClient(n.URL()).WithAuth(harness.User("ann").BasicAuth()).PushTiny(s.t, "team/docs", "latest")
}

func (s *exportSetup) apply(n *harness.Node, input string, flags ...string) string {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), harness.Binary(s.t), append([]string{"apply", "-f", "-", "--config", n.ConfigFile}, flags...)...)
	cmd.Stdin, cmd.Env = strings.NewReader(input), append(os.Environ(), s.secrets...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("apply %v: %v\n%s\nThe input is\n%s", flags, err, out, input)
	}
	return string(out)
}

func (s *exportSetup) configure(n *harness.Node) {
	t, dir, ca := s.t, s.t.TempDir(), harness.NewCA(s.t)
	ca.Sign("client", &x509.Certificate{SerialNumber: big.NewInt(2), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	clientKey, err := os.ReadFile(filepath.Join(ca.Dir, "client.key"))
	harness.Must(t, err)
	server := httptest.NewUnstartedServer(s.upstream)
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	t.Cleanup(server.Close)
	s.upstream.AddImage("library/app", "1", []byte("allowed"))
	s.upstream.AddImage("library/other", "1", []byte("not allowed"))
	harness.ReplaceFile(t, filepath.Join(dir, "upstream.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	fill := strings.NewReplacer("DIR", dir, "KEYS", harness.RepoPath("cmd/internal/objectfile/testdata"),
		"UPSTREAM", server.URL, "RECEIVER", s.receiver.URL, "CLIENT", filepath.Join(ca.Dir, "client"))
	for name, content := range exportedFiles {
		harness.ReplaceFile(t, filepath.Join(dir, name), fill.Replace(content))
	}
	for line := range strings.Lines(exportedCommands) {
		n.MustCLI(strings.Fields(fill.Replace(line))...)
	}
	s.apply(n, "robots: [{name: paused, owner: team/**, disabled: true, owner_may_enable: true}]\n", "--yes", "--source", "team")
	s.pushDescribed(n)
	s.apply(n, `descriptions: [{repository: team/docs, description: Manuals, readme: "# Manuals"}]
exemptions: [{name: team/cve-2024-3094, id: CVE-2024-3094, reason: unused, until: `+time.Now().AddDate(0, 1, 0).Format(time.RFC3339)+"}]\n",
		"--yes", "--source", "texts")
	s.robots = map[string]harness.Account{
		"deploy": n.RotateRobot("deploy"), "old": n.RotateRobot("old"),
		"team/ci": n.IssueCredential("team/ci", "robot", "create", "team/ci", "--role", "developer", "--repositories", "team/app", "--tags", "v*",
			"--expires", "30d"),
	}
	s.secrets = []string{
		"PONTOON_ROBOT_DEPLOY_SECRET=" + s.robots["deploy"].Password, "PONTOON_ROBOT_OLD_SECRET=" + s.robots["old"].Password,
		"PONTOON_ROBOT_TEAM_CI_SECRET=" + s.robots["team/ci"].Password, "PONTOON_REMOTE_TEAM_ECR_AWS_EXTERNAL_ID=external",
		"PONTOON_REMOTE_UP_PASSWORD=" + exportedFiles["password"], "PONTOON_REMOTE_UP_CLIENT_KEY=" + string(clientKey),
		"PONTOON_WEBHOOK_TEAM_CI_URL=" + s.receiver.URL + "/hook?token=1", "PONTOON_WEBHOOK_TEAM_CI_SECRET=" + exportedFiles["signing-key"],
		"PONTOON_WEBHOOK_TEAM_CI_HEADERS=X-Token:token",
	}
}

// expectBehavior uses a registry as its clients do. tag is a release tag that the other registry does not have.
func (s *exportSetup) expectBehavior(n *harness.Node, tag string) {
	t, ctx := s.t, s.t.Context()
	as := func(a harness.Account) *harness.Client { return harness.NewClient(n.URL()).WithAuth(a.BasicAuth()) }
	ann, bob, robot := as(harness.User("ann")), as(harness.User("bob")), as(s.robots["team/ci"])
	deploy := harness.NewClientFrom(harness.ListedIP, n.URL()).WithAuth(s.robots["deploy"].BasicAuth())
	for i, push := range []struct {
		client                  *harness.Client
		repository, tag, denial string
	}{
		{robot, "team/app", tag, ""}, {robot, "team/app", tag, "team/releases"}, {robot, "team/app", "other", "403"}, {robot, "team/web", tag, "403"},
		{bob, "team/web", "stable", ""}, {bob, "team/web", "stable", "stable"}, {ann, "team/web", "stable", ""}, {as(harness.User("eve")), "team/web", "a", "403"},
		{deploy, "base/app", "dev-1", ""}, {as(s.robots["deploy"]), "base/app", "dev-2", "40"}, {as(s.robots["old"]), "base/app", "dev-3", "401"},
		{ann, "small/app", "a", ""}, {ann, "small/app", "b", "quota"}, {ann, "scratch/app", "a", ""},
		{bob, "team/app", "prod-1", "signed"}, {bob, "team/app", "own-1", "team/own"}, {ann, "bank/app", "prod-1", "sound"},
	} {
		label := fmt.Sprint(tag, i)
		_, err := harness.PushLayers(ctx, push.client, push.repository, push.tag, label, harness.TarOf(t, "file", []byte(label)))
		if (err == nil) != (push.denial == "") || err != nil && !strings.Contains(err.Error(), push.denial) {
			t.Errorf("registry %s, push %d to %s:%s: got %v, expected the denial %q", tag, i, push.repository, push.tag, err, push.denial)
		}
	}
	anonymous := harness.NewClient(n.URL())
	harness.Must(t, anonymous.Check(ctx, http.StatusOK, http.MethodGet, "/v2/base/app/tags/list"))
	harness.Must(t, anonymous.Check(ctx, http.StatusUnauthorized, http.MethodGet, "/v2/team/app/tags/list"))
	_, err := ann.PullImage(ctx, "hub/app", "1")
	harness.Must(t, err)
	for _, repository := range []string{"hub/other", "slow/library/app"} {
		if _, err := ann.PullImage(ctx, repository, "1"); err == nil {
			t.Errorf("registry %s serves %s", tag, repository)
		}
	}
	if plan := n.MustCLI("retention", "plan"); !regexp.MustCompile(`remove +scratch/app:a`).MatchString(plan) {
		t.Errorf("registry %s plans\n%s", tag, plan)
	}
	harness.Eventually(t, time.Minute, "the mirror to copy "+tag, func() error {
		if s.upstream.Tag("copy/app", tag) == "" {
			return fmt.Errorf("the target has %v", s.upstream.Tags("copy/app"))
		}
		return nil
	})
	s.receiver.WaitFor(t, "/hook", `"tag":"`+tag+`"`)
	for _, d := range s.receiver.Deliveries("/hook") {
		mac := hmac.New(sha256.New, []byte("signing key"))
		mac.Write([]byte(d.Body))
		if d.Header.Get("X-Signature") != fmt.Sprintf("sha256=%x", mac.Sum(nil)) || d.Header.Get("X-Token") != "token" {
			t.Errorf("registry %s sent the headers %v", tag, d.Header)
		}
	}
}
