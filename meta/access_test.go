package meta

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// accessCommands are the story commands for access control. "as=user:ann" sets the actor, "with=word" the secret and
// "ip=" the address. "rule", "protect" and "robot" add an entry to the policy or, with "gone", remove it. The tag @m.sig
// is the fallback tag of @m.
var accessCommands = map[string]func(*metav1.Command, args){
	"rule": func(c *metav1.Command, a args) {
		p := a.apply(c, policy.SectionRules)
		p.Rules = withEntry(a, p.Rules, &metav1.Rule{Name: a.str("name"), Who: a.list("who"), Role: a.str("role"), Repositories: a.list("repos"), Tags: a.list("tags")})
	},
	"protect": func(c *metav1.Command, a args) {
		p := a.apply(c, policy.SectionProtect)
		p.Protections = withEntry(a, p.Protections, &metav1.Protection{Name: a.str("name"), Repositories: a.list("repos"), Tags: a.list("tags"), Move: a.list("move"), Delete: a.list("delete")})
	},
	"robot": func(c *metav1.Command, a args) {
		p := a.apply(c, policy.SectionRobots)
		p.Robots = withEntry(a, p.Robots, &metav1.Robot{Name: a.str("name"), From: a.list("ranges"), Trust: a.trusts()})
	},
	"issue": func(c *metav1.Command, a args) {
		sum := sha256.Sum256([]byte(a.str("secret")))
		s := &metav1.Secret{Sha256: sum[:], Expires: a.dur("expires")}
		if a.flag("role") {
			s.Limit = &metav1.Limit{Role: a.str("role"), Repositories: a.list("repos")}
		}
		a.secret("secret")
		c.Kind = &metav1.Command_IssueSecret{IssueSecret: &metav1.IssueSecret{Subject: a.str("to"), Secret: s, OthersExpire: a.dur("overlap"), RevokeOthers: a.flag("alone")}}
	},
	"revoke": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_RevokeSecret{RevokeSecret: &metav1.RevokeSecret{Subject: a.str("of"), Id: a.secret("secret")}}
	},
	"disable": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_DisableSubject{DisableSubject: &metav1.DisableSubject{Subject: a.str("who"), Disabled: !a.flag("not")}}
	},
	"password": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_NotePassword{NotePassword: &metav1.NotePassword{Subject: a.str("of"), Id: a.secret("secret")}}
	},
	"account": noteAccountOf, "forget-account": forgetAccountOf, "trade": tradeOf,
	"open-session": openSessionOf, "end-session": endSessionOf,
	"used": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_NoteUses{NoteUses: &metav1.NoteUses{Secrets: []*metav1.SecretName{{Subject: a.str("of"), Id: a.secret("secret")}}}}
	},
}

var accessViews = map[string]func(*View, args) (string, error){
	"may?": func(v *View, a args) (string, error) {
		return "yes", v.Access().Judge(a.identity(), policy.Access{Repository: a.str("repo"), Verb: policy.Verb(cmp.Or(a.str("verb"), "pull"))})
	},
	"removable?": func(v *View, a args) (string, error) {
		return fmt.Sprint("yes at ", v.Index()), v.Access().Guard(v.rules.For(a.identity(), nil), a.str("repo")).DropRepository()
	},
}

// apply makes c change one section of the policy, and returns the command's policy, which starts as a copy of the current
// one.
func (a args) apply(c *metav1.Command, section string) *metav1.Policy {
	p := proto.CloneOf(a.s.state.latest.Load().rules.Policy())
	c.Kind = &metav1.Command_ApplyPolicy{ApplyPolicy: &metav1.ApplyPolicy{
		Revision: cmp.Or(uint64(a.num("rev")), p.GetRevision()), Policy: p, Sections: []string{section}, EndInitial: a.flag("end"), ForgetRobots: a.list("forget"),
	}}
	return p
}

func withEntry[T interface{ GetName() string }](a args, entries []T, e T) []T {
	entries = slices.DeleteFunc(entries, func(other T) bool { return other.GetName() == e.GetName() })
	if a.flag("gone") {
		return entries
	}
	return append(entries, e)
}

// secret derives a secret's ID from a word.
func (a args) secret(k string) string {
	if a.str(k) == "" {
		return ""
	}
	id := SecretID(sha256.Sum256([]byte(a.str(k))))
	a.s.names[id] = a.str(k)
	return id
}

func (a args) identity() policy.Identity {
	id := policy.Identity{Name: a.str("as"), Subject: a.str("as"), Method: "htpasswd", Secret: a.secret("with"), Time: a.s.clock}
	id.Session = a.secret("cookie")
	id.Address, _ = netip.ParseAddr(a.str("ip"))
	for _, verb := range a.list("grants") {
		id.Grants = append(id.Grants, policy.Access{Repository: "a/x", Verb: policy.Verb(verb)})
	}
	if id.Secret != "" {
		v := a.s.state.View()
		defer v.Close()
		row, _ := v.Access().Secret(id.Subject, id.Secret)
		id.Method, id.Issued = "personal", cmp.Or(uint64(a.num("issued")), row.GetCreated().GetIndex())
	}
	return id
}

// tag expands the short form of a fallback tag.
func (s *storyRunner) tag(word string) string {
	if !strings.HasPrefix(word, "@") {
		return word
	}
	name, _, _ := strings.Cut(word, ".")
	long := strings.Replace(s.digest(name).String(), ":", "-", 1)
	s.names[long] = name
	return long + word[len(name):]
}

func (a args) tags(k string) (out []string) {
	for _, word := range a.list(k) {
		out = append(out, a.s.tag(word))
	}
	return out
}

// must runs story lines that must all be accepted.
func (s *storyRunner) must(story string) {
	s.t.Helper()
	for line := range strings.SplitSeq(strings.TrimSpace(story), "\n") {
		if out := s.runEntry([]string{line}); !strings.HasPrefix(out, "ok") {
			s.t.Fatalf("%s: %s", line, out)
		}
	}
}

// accessLog returns a log that upgrades from version 4 to 5 and sets access rules.
func accessLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=4
term n=1
origin node=n1 boot=b1
put repo=a/x digest=@m tags=v1 as=robot:nobody
raise-version to=5
rule name=lead who=user:carla role=admin repos=a/** end
rule name=ci who=robot:ci role=developer repos=a/** tags=dev-* as=user:carla
robot name=ci ranges=192.0.2.0/24 as=user:carla
protect name=releases repos=a/x tags=v* move=nobody delete=user:carla as=user:carla
issue to=robot:ci secret=s1 as=user:carla
issue to=robot:ci secret=s2 overlap=1h
issue to=user:carla secret=s3 role=viewer repos=** expires=2h
password of=user:carla secret=line
used of=robot:ci secret=s1
put repo=a/x digest=@n tags=dev-1,@n.sig as=robot:ci with=s1 ip=192.0.2.1
put repo=a/x digest=@n tags=@m.sig as=robot:ci with=s1 ip=192.0.2.1 from=n1/b1/1/1
put repo=a/x digest=@n tags=v1 as=user:carla from=n1/b1/2/1
delete-tag repo=a/x tag=v1 as=user:carla
put repo=a/x digest=@m tags=v1 as=user:carla
delete-repo repo=a/x limit=100 judged=19 as=user:carla
revoke of=robot:ci secret=s1
disable who=user:carla
disable who=user:carla not
rule name=ci gone
robot name=ci gone forget=ci
cursor name=hooks to=20
trim before=10 limit=100
keep-audit hours=720
`)
}

// A node of the previous release ignores subjects, and must compute the same rows (META-7, META-9).
func TestNoAccessRowsAreWrittenBeforeVersion5(t *testing.T) {
	hashAfter := func(version, subject string) string {
		log := storyLog(t, "init version="+version+"\nterm n=1\nput repo=r digest=@m tags=t\ndelete-repo repo=r limit=100")
		for i := 2; i < len(log); i++ {
			var e metav1.Entry
			closed(t, proto.Unmarshal(log[i].Data, &e))
			e.Commands[0].Envelope.Actor.Subject = subject
			log[i].Data, _ = proto.Marshal(&e)
		}
		return hashOf(replay(t, log, one))
	}
	for version, same := range map[string]bool{"3": true, "4": true, "5": false} {
		if got := hashAfter(version, "robot:unknown") == hashAfter(version, ""); got != same {
			t.Errorf("version %s: the same rows with a subject and without: %t", version, got)
		}
	}
}

func TestCompiledRulesAreNotSharedBetweenStates(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=5\nterm n=1")
	before := s.state.View()
	defer before.Close()
	s.must("rule name=a who=user:ben role=viewer repos=** end")
	reopened, err := Open(s.state.backing.store)
	closed(t, err)
	defer reopened.Close()
	after := reopened.View()
	defer after.Close()
	ann, pull := policy.Identity{Subject: "user:ann"}, policy.Access{Repository: "r", Verb: policy.Pull}
	if was, is := before.Access().Judge(ann, pull), after.Access().Judge(ann, pull); was != nil || KindOf(is) != metav1.Kind_KIND_DENIED {
		t.Errorf("the view from before says %v, the state opened afterwards %v", was, is)
	}
}

// countedSource counts the rows that scans visit.
type countedSource struct {
	rowSource
	rows *int
}

func (c countedSource) scan(low, high []byte, fn func(key, value []byte) bool) error {
	return c.rowSource.scan(low, high, func(k, v []byte) bool { *c.rows++; return fn(k, v) })
}

func TestTheCatalogReadsOnlyTheRangesOfItsCaller(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=5\nterm n=1\nrule name=r who=user:ann role=viewer repos=z/*-prod,a/**,a/b/**,a-b/c,m end")
	want := []string{"a-b/c", "a/b", "a/b/c", "a/z", "m", "z/x-prod"}
	names := append([]string{"a", "a-b/cd", "ab/c", "z/x-dev", "z/x/y-prod"}, want...)
	for i := range 100 {
		names = append(names, fmt.Sprint("m/other", i))
	}
	for _, name := range names {
		s.must("put digest=@m repo=" + name)
	}
	v := s.state.View()
	defer v.Close()
	visited := 0
	v.src = countedSource{v.src, &visited}
	for _, after := range append(names[:12:12], "", "a/", "zz") {
		rest := slices.DeleteFunc(slices.Clone(want), func(name string) bool { return name <= after })
		for n := 1; n <= len(want)+1; n++ {
			visited = 0
			got, more, err := v.Access().Repositories(v.rules.For(policy.Identity{Subject: "user:ann"}, nil), after, n)
			if err != nil || !slices.Equal(got, rest[:min(n, len(rest))]) || more != (len(rest) > n) || visited > 8 {
				t.Errorf("%d after %q: %v, more %t, %d rows read, %v", n, after, got, more, visited, err)
			}
		}
	}
}

//test:norace
func TestRevisionsAndSecretsAreBounded(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=5\nterm n=1")
	for i := range policiesKept + 1 {
		s.must(fmt.Sprintf("rule name=r who=robot:ci role=viewer repos=r%d", i+1))
	}
	for i := range MaxSecrets {
		s.must(fmt.Sprintf("issue to=robot:ci secret=s%d\npassword of=user:ann secret=p%[1]d", i))
	}
	if out := s.runEntry([]string{"issue to=robot:ci secret=more"}); !strings.HasPrefix(out, "too_large") {
		t.Errorf("one secret too many: %s", out)
	}
	s.must("revoke of=robot:ci secret=s7\nissue to=robot:ci secret=more\nissue to=robot:ci secret=last alone")
	v := s.state.View()
	defer v.Close()
	rows := 0
	closed(t, v.Access().EachSecret("", func(SecretItem) bool { rows++; return true }))
	if rows != MaxSecrets+maxPasswordLines {
		t.Errorf("%d rows of secrets", rows)
	}
	if _, err := v.Access().Policy(1); KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		t.Errorf("the oldest revision: %v", err)
	}
	if p, err := v.Access().Policy(2); err != nil || p.GetRules()[1].GetRepositories()[0] != "r2" {
		t.Errorf("the oldest that is kept: %v, %v", p, err)
	}
}
