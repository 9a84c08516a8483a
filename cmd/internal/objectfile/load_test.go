package objectfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/accessfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const everything = "testdata/everything.yml"

// anySecret gives every variable a value that is valid for its key, except for two that are not set.
func anySecret(name string) string {
	switch {
	case name == "UNSET", name == "pat_hunter2":
		return ""
	case strings.Contains(name, "ROBOT"):
		secret, _ := policy.NewSecret(policy.KindRobot, [32]byte{1})
		return secret
	}
	return "hunter2"
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func load(paths ...string) *Set { return Load(paths, Options{Getenv: anySecret}) }

func loadText(text string) *Set {
	return Load([]string{Stdin}, Options{Stdin: strings.NewReader(text), Getenv: anySecret})
}

func valid(t *testing.T, s *Set) []*adminv1.Object {
	t.Helper()
	if len(s.Problems) > 0 {
		t.Fatal(problemText(s.Problems))
	}
	return s.Objects
}

func problemText(problems []config.Problem) (text string) {
	for _, p := range problems {
		text += p.String() + "\n"
	}
	return text
}

func labels(objects []*adminv1.Object) string {
	var all []string
	for _, o := range objects {
		all = append(all, Label(kindOf(o), o.GetName()))
	}
	return strings.Join(slices.Sorted(slices.Values(all)), ", ")
}

// inDirectory writes files into a new working directory. A content that starts with -> makes a link.
func inDirectory(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, content := range files {
		must(t, os.MkdirAll(filepath.Dir(name), 0o700))
		if target, ok := strings.CutPrefix(content, "->"); ok {
			must(t, os.Symlink(target, name))
		} else {
			must(t, os.WriteFile(name, []byte(content), 0o600))
		}
	}
}

// encodings are the ways in which editors and shells save text.
var encodings = map[string]func(string) string{
	"plain": func(s string) string { return s }, "BOM": func(s string) string { return "\ufeff" + s },
	"CRLF": func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }, "no final newline": func(s string) string { return strings.TrimSuffix(s, "\n") },
	"UTF-16": func(s string) string {
		out, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(s, "\n", "\r\n"))
		return out
	},
}

func TestSpellingsOfAFileGiveTheSameObjects(t *testing.T) {
	const plain = "projects:\n  - {name: a, description: 🚢}\n  - {name: b, description: 🚢}\n"
	want := valid(t, loadText(plain))
	texts := map[string]string{
		"documents":    "---\n# nothing\n---\nprojects: [{name: a, description: 🚢}]\n...\n---\nprojects: [{name: b, description: 🚢}]\n---\n",
		"concatenated": "\ufeffprojects: [{name: a, description: 🚢}]\n\ufeff---\nprojects: [{name: b, description: 🚢}]\n",
		"anchors":      "x-base: &base {description: 🚢}\nprojects:\n  - {<<: *base, name: a}\n  - {name: b, <<: [*base]}\nrobots: []\nmembers: {}\n",
		"blocks":       "projects:\n- name: a\n  description: >\n    🚢\n- name: b\n  description: |\n    🚢\n",
		"JSON":         `{"$schema": "s.json",` + "\n\t" + `"projects": [{"name": "a", "description": "\ud83d\udea2"}, {"name": "b", "description": "🚢"}]}`,
	}
	for name, save := range encodings {
		texts[name] = save(plain)
	}
	for name, text := range texts {
		if got := loadText(text); len(got.Problems) > 0 || !slices.EqualFunc(got.Objects, want, func(a, b *adminv1.Object) bool { return proto.Equal(a, b) }) {
			t.Errorf("%s: got %v %v", name, got.Objects, got.Problems)
		}
	}
}

func TestDirectoriesAreReadOnce(t *testing.T) {
	project := func(name string) string { return "projects: [{name: " + name + "}]\n" }
	inDirectory(t, map[string]string{
		"git/a.yml": project("a"), "git/deep/er/b.YAML": project("b"), "git/c.json": `{"projects": [{"name": "c"}]}`, "git/empty.yml": "",
		"git/.github/ci.yml": "on: push", "git/.gitlab-ci.yml": "stages: []", "git/notes.txt": "# A", "git/a.yml~": project("a"),
		"git/pontoon.schema.json": Schema(), "git/loop": "->.", "git/secret": "->absent",
		"git/r.yml": "remotes: [{name: r, url: u, password: {file: key.json}}]", "git/key.json": `{"type": "service_account"}`,
		"map/..2027_01_01/d.yml": project("d"), "map/..2027_01_01/sub/e.yml": project("e"), "map/..2026_12_31/d.yml": project("old"),
		"map/..data": "->..2027_01_01", "map/d.yml": "->..data/d.yml", "map/sub": "->..data/sub",
		"broken/a.yml": "->absent", "none/notes.txt": "",
	})
	if got := labels(valid(t, load("git", "map", "git/a.yml", "./git/"))); got != "project a, project b, project c, project d, project e, remote r" {
		t.Error(got)
	}
	for path, want := range map[string]string{"broken": "broken/a.yml: no such file", "absent": "absent: no such file", "none": "the input is empty", "git/empty.yml": "the input is empty"} {
		if got := problemText(load(path).Problems); !strings.Contains(got, want) {
			t.Errorf("%s: %s", path, got)
		}
	}
}

func TestEmptyInputIsListed(t *testing.T) {
	inDirectory(t, map[string]string{
		"git/a.yml": "projects: [{name: a}]\n", "git/comments.yml": "# projects: [{name: b}]\n", "git/failed.yml": "", "git/windows.yml": encodings["UTF-16"]("\n"),
		"one/b.yml": "projects: [{name: b}]\n", "none/comments.yml": "# nothing\n",
	})
	for paths, want := range map[string]string{"git": "git/failed.yml git/windows.yml", "one/b.yml one": "", "one none": "none", "one git/comments.yml": "git/comments.yml"} {
		if got := strings.Join(load(strings.Fields(paths)...).Empty, " "); got != want {
			t.Errorf("%s: got %q, expected %q", paths, got, want)
		}
	}
}

func TestMissingInputIsListed(t *testing.T) {
	inDirectory(t, map[string]string{
		"git/a.yml":      "remotes: [{name: r, url: u, password: {file: token}, client_key: {file: mount/key}}]\n",
		"git/export.yml": exportText(t, nil), "git/joined.yml": "projects: [{name: a}]\n---\n{}\n",
		"git/marker.yml": "---\n", "git/null.json": "null\n",
		"git/link": "->absent", "git/map/..data": "->absent", "git/teams/module/.git": "gitdir: x",
		// These are intended.
		"git/token": "->absent", "git/mount": "->absent", "git/later/.gitkeep": "", "git/keys/a.pub": "", "git/none.yml": "projects: []\n",
	})
	must(t, os.Mkdir("git/bare", 0o700))
	for path, want := range map[string]string{
		"git":            "git/export.yml git/joined.yml git/marker.yml git/null.json git/bare git/link git/map git/teams/module",
		"git/export.yml": "git/export.yml",
	} {
		if got := strings.Join(Load([]string{path}, Options{KeepSecrets: true}).Empty, " "); got != want {
			t.Errorf("%s: got %q, expected %q", path, got, want)
		}
	}
}

// Otherwise --prune would delete the objects of the file.
func TestAReferenceDoesNotHideAFileWithObjects(t *testing.T) {
	inDirectory(t, map[string]string{"a.yml": "projects: [{name: a}]\n", "r.yml": "remotes: [{name: r, url: u, password: {file: a.yml}}]\n"})
	if got := labels(valid(t, load("."))); got != "project a, remote r" {
		t.Error(got)
	}
}

func TestPathsInAPipeAreRelativeToTheWorkingDirectory(t *testing.T) {
	inDirectory(t, map[string]string{"secret": "hunter2"})
	r, w, err := os.Pipe()
	must(t, err)
	defer r.Close()
	_, err = w.WriteString("remotes: [{name: r, url: u, password: {file: secret}}]\n")
	must(t, errors.Join(err, w.Close()))
	valid(t, load(fmt.Sprintf("/dev/fd/%d", r.Fd())))
}

func TestKeptHeadersAreReported(t *testing.T) {
	const text = "webhooks: [{name: w, url: u, headers: [{name: X-Author, value: ann}, {name: Authorization, env: UNSET}]}]\n"
	set := Load([]string{Stdin}, Options{Stdin: strings.NewReader(text), KeepSecrets: true})
	if valid(t, set); !strings.Contains(strings.Join(set.Warnings, ""), "stdin:1: headers: --keep-secrets keeps all stored headers") {
		t.Errorf("got the warnings %q", set.Warnings)
	}
}

func TestRuleFilesAreValidInput(t *testing.T) {
	key, err := os.ReadFile("testdata/cosign.pub")
	must(t, err)
	shown, err := accessfile.Format(policy.Initial(), false)
	must(t, err)
	inDirectory(t, map[string]string{
		"shown.yml": string(shown), "access.yml": "rules:\n  - {name: dev, who: robot:ci, role: viewer, repositories: a/**}\n",
		"retention.yml": "rules:\n  - {name: dev, repositories: a/**, tags: a, delete: now}\n",
		"scheduled.yml": "schedule: '@daily'\nrules:\n  - {name: dev, repositories: b/**, tags: a, keep: always}\n",
		"a-policy.yml":  "require:\n  - {name: signed, repositories: a/**, signed_by: [release, elsewhere]}\n",
		"z/signers.yml": "signers:\n  - {name: release, key: cosign.pub}\n", "z/cosign.pub": string(key),
		".project/policy.yml": "gates:\n  - {name: sound, severity: high}\n---\nschedule: '@hourly'\nrules: []\n",
	})
	set := load(".")
	const want = "access rule dev, retention rule a/dev, retention rule b/dev, retention schedule *, signature policy signed, signer release"
	if got := labels(valid(t, set)); got != want || !set.ImplyRobots || load("shown.yml").ImplyRobots {
		t.Errorf("got %s, implied robots: %t", got, set.ImplyRobots)
	}
	if got := labels(valid(t, Load([]string{".project"}, Options{Project: "a"}))); got != "retention schedule a, vulnerability policy a/sound" {
		t.Error(got)
	}
}

func TestFilesOfSignersAreNotInput(t *testing.T) {
	if got, want := labels(valid(t, load("testdata"))), labels(valid(t, load(everything))); got != want {
		t.Errorf("got %s", got)
	}
}

func TestAllProblemsAreReportedWithTheirPlace(t *testing.T) {
	inDirectory(t, map[string]string{
		"a.yml": "quotas:\n  - project: a\n    byts: 1\n  - {project: b, bytes: 5G}\nprojects:\n  - name: p\nwebhook: []\n",
		"b.yml": "projects: [{name: q}]\n---\nprojects:\n  - name: p\n",
	})
	got := strings.Split(strings.TrimSpace(problemText(load(".").Problems)), "\n")
	want := [][2]string{
		{`a.yml:3: unknown key: got "byts"`, "(did you mean bytes?)"}, {`a.yml:4: bytes: got "5G"`, "or none"},
		{`a.yml:7: unknown key: got "webhook"`, "(did you mean webhooks?)"}, {"b.yml:4: project p is defined twice", "also in a.yml:6"},
	}
	if !slices.EqualFunc(got, want, func(line string, ends [2]string) bool {
		return strings.HasPrefix(line, ends[0]) && strings.HasSuffix(line, ends[1])
	}) {
		t.Error(strings.Join(got, "\n"))
	}
}

func TestInvalidInputIsRejectedWithoutShowingSecrets(t *testing.T) {
	const remote, hook = "remotes:\n- name: r\n  url: u\n  ", "webhooks:\n- name: w\n  url: u\n  "
	for text, want := range map[string]string{
		"hunter2\n":                                                 "stdin:1: expected sections",
		"projects:\n":                                               "stdin:1: projects: is empty",
		"members:\n  a:\n":                                          "members: is empty",
		"members:\n  a:\n    user:ann:\n":                           "stdin:3: role: got nothing",
		"members:\n  a/b: {everybody: viewer}\n":                    "expected the name of a project",
		"projects: [a]\n":                                           "expected a mapping",
		"projects:\n- description: a\n":                             "stdin:2: name: is missing",
		"projects: []\n---\nprojects:\n\t- a\n":                     "stdin:4: is indented with a tab",
		"projects: []\n---\ngroups: {a: [! b]}\n":                   "stdin:3: got \"!\"",
		"projects: [{name: a, description: b, or else}]\n":          "put quotes around a text that contains a comma",
		"mirrors:\n- name: a\n  target: hub:\n":                     "stdin:3: has an unexpected colon",
		"%YAML 1.2\n---\nprojects: []\n":                            "stdin:1: has a %YAML directive",
		"rules: [{name: a, repositories: a, tags: a, kep: always}]": "did you mean keep?",
		remote + "password: {env: pat_hunter2}\n":                   "stdin:4: password: the environment variable that it names is not set",
		"x-a: &a [*a]\n":                                            "recursive alias",
		"remove_initial_rule: yes\n":                                "expected false or true",
		"immutable_tags: [{name: a, tags: b}]\n":                    "expected PROJECT/NAME",
		"mirrors: [{name: a, source: a, target: b}]":                "exactly one of source and target",
		"caches: [{prefix: a, remote: r, upstream: u, allow: b}]":   "allow: matches no repository",
		"# begin of registry configuration\nprojects: []\n":         "If you have split the file",
		"projects: []\n---\n# begin of access rules\nrules: []\n":   "is truncated",
		"robots: [{name: r, secret: {env: WEAK}}]\n":                "not in the format of a robot's secret",
		"remotes: [{name: r, url: 'https://a:hunter2@r.test'}]\n":   "url: contains a login",
		"webhooks: [{name: w, url: 'https://a:hunter2@r.test'}]\n":  "url: contains a secret",
		remote + "password: hunter2\n":                              "stdin:4: password: a secret cannot be written here",
		remote + "password: {hunter2}\n":                            "a secret cannot be written here",
		remote + "password: {env: A, file: b}\n":                    "a secret cannot be written here",
		remote + "password: {env: $hunter2}\n":                      "without $",
		remote + "password: {env: UNSET}\n":                         "stdin:4: password: the environment variable UNSET is not set",
		remote + "password: {file: absent}\n":                       "stdin:4: password: open ./absent",
		remote + "password: {file: /dev/null}\n":                    "the file is empty",
		remote + "ca: '-----BEGIN PRIVATE KEY-----hunter2'\n":       "stdin:4: contains a private key",
		hook + "headers: ['Authorization: hunter2']\n":              "expected a header such as",
		hook + "headers: {Authorization: hunter2}\n":                "expected a header such as",
		hook + "headers: {name: X-Gitlab-Token, value: hunter2}\n":  "looks like a secret",
		hook + "headers: {name: A, value: \"b\\nC: d\"}\n":          "a value of one line",
		hook + "repositories: [a, b]\n":                             "expected one repository",
	} {
		if got := problemText(loadText(text).Problems); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: got %q, expected %q", text, got, want)
		}
	}
}

func TestSecretFilesAreRelativeToTheirYAMLFile(t *testing.T) {
	for name, save := range encodings {
		inDirectory(t, map[string]string{
			"sub/a.yml":  "webhooks: [{name: w, url: u, secret: {file: secret}, headers: [{file: ../headers}, {name: C, file: secret}]}]\n",
			"sub/secret": save("hunter2\n"), "secret": "wrong", "headers": save("A: 1\nB: 2\n"),
		})
		hook := valid(t, load("sub"))[0].GetWebhook()
		if hook.GetSecret().GetValue() != "hunter2" || hook.GetHeaders().GetValue() != "A: 1\nB: 2\nC: hunter2" {
			t.Errorf("%s: %v", name, hook)
		}
	}
}

func TestOmittedAndKeptSecrets(t *testing.T) {
	const text = "robots: [{name: a}]\nremotes: [{name: b, url: u}, {name: c, url: u, user: ann}]\nwebhooks: [{name: d, url: {env: UNSET}, headers: {file: absent}}]\n"
	o := valid(t, Load([]string{Stdin}, Options{Stdin: strings.NewReader(text), KeepSecrets: true}))
	deleted, stored := &adminv1.ObjectSecret{Value: new("")}, &adminv1.ObjectSecret{Stored: true}
	for i, pair := range [][2]*adminv1.ObjectSecret{
		{o[0].GetRobot().GetSecret(), nil}, {o[1].GetRemote().GetPassword(), deleted}, {o[2].GetRemote().GetPassword(), nil},
		{o[3].GetWebhook().GetUrl(), stored}, {o[3].GetWebhook().GetHeaders(), stored}, {o[3].GetWebhook().GetSecret(), deleted},
	} {
		if !proto.Equal(pair[0], pair[1]) {
			t.Errorf("secret %d: got %v, expected %v", i, pair[0], pair[1])
		}
	}
}

func TestProblemsOfTheNodeGetTheirPlace(t *testing.T) {
	const text = "mirrors:\n- name: m\n  target: a/b\n  source: hub:b\n  bandwidth: 1\n"
	problem := func(field, message string) *adminv1.ObjectProblem {
		return &adminv1.ObjectProblem{Index: new(int32(0)), Object: &adminv1.ObjectRef{Kind: metav1.ObjectKind_OBJECT_KIND_MIRROR, Name: "m"}, Field: field, Message: message}
	}
	problems := []*adminv1.ObjectProblem{problem("rule.remote", "no remote hub"), problem("rule.bytes_per_second", "too low"), problem("", "denied")}
	const rest = "stdin:5: bandwidth: replication rule m: too low\nstdin:2: replication rule m: denied\n"
	for more, want := range map[string]string{
		"":                         "stdin:4: source: replication rule m: no remote hub\n" + rest,
		"remotes: [{name: hub}]\n": rest, // the remote is missing only because its entry is invalid
		"remote: []\n":             "",
	} {
		if got := problemText(loadText(text + more).Locate(problems)); got != want {
			t.Errorf("with %q, got\n%s", more, got)
		}
	}
}
