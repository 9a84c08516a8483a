package policy

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const company = `
groups {name: 'release' members: ['user:ann', 'robot:idle']}
rules {name: 'public' who: 'anonymous' role: 'viewer' repositories: 'public/**'}
rules {name: 'base' who: 'everybody' role: 'viewer' repositories: 'base/**'}
rules {name: 'pay' who: 'group:pay' role: 'developer' repositories: 'pay/**'}
rules {name: 'lead' who: 'user:carla' role: 'admin' repositories: 'pay/**'}
rules {name: 'api' who: 'user:dan' role: 'admin' repositories: 'pay/api'}
rules {name: 'ci' who: ['robot:ci', 'robot:cleaner'] role: 'developer' repositories: 'pay/**' tags: 'dev-*'}
rules {name: 'hr' who: 'robot:hr' role: 'viewer' repositories: 'hr/**'}
rules {name: 'audit' who: 'user:otto' role: 'auditor' repositories: '**'}
protections {name: 'releases' repositories: 'pay/**' tags: 'v*' move: 'nobody' delete: 'robot:cleaner'}`

// change applies a policy as subject. It includes the sections that have entries and those that are named.
func change(t testing.TB, r *Rules, subject, text string, sections ...string) (*Rules, error) {
	t.Helper()
	c := &metav1.ApplyPolicy{Policy: &metav1.Policy{}, Sections: sections, EndInitial: subject == ""}
	if err := prototext.Unmarshal([]byte(text), c.Policy); err != nil {
		t.Fatal(err)
	}
	for section, n := range map[string]int{SectionGroups: len(c.Policy.Groups), SectionRules: len(c.Policy.Rules), SectionProtect: len(c.Policy.Protections), SectionRobots: len(c.Policy.Robots)} {
		if n > 0 {
			c.Sections = append(c.Sections, section)
		}
	}
	old, request := proto.CloneOf(r.Policy()), proto.CloneOf(c)
	next, err := r.For(Identity{Subject: subject}, nil).Apply(c)
	if !proto.Equal(old, r.Policy()) || !proto.Equal(request, c) {
		t.Fatal("Apply changed what it was given")
	}
	return Compile(next), err
}

func changed(t testing.TB, r *Rules, subject, text string, sections ...string) *Rules {
	t.Helper()
	next, err := change(t, r, subject, text, sections...)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func TestRulesGrantPermissions(t *testing.T) {
	r := changed(t, Compile(Initial()), "", company)
	viewer := &metav1.Limit{Role: "viewer", Repositories: []string{"pay/api", "hr/**"}}
	for _, c := range []struct {
		who   string
		limit *metav1.Limit
		verb  Verb
		what  string
		rule  string
	}{
		{Anonymous, nil, Pull, "public/a", "public"}, {Anonymous, nil, Pull, "base/a", ""}, {Anonymous, nil, Push, "public/a", ""},
		{"user:new", nil, Pull, "public/a", "public"}, {"robot:ci", nil, Pull, "base/a/b", "base"}, {"user:new", nil, Pull, "base", ""},
		{"user:ci", nil, Pull, "pay/a", ""}, {"user:new pay", nil, Push, "pay/a:v1", "pay"}, {"user:new pay", nil, Delete, "pay/a", ""},
		{"robot:ci", nil, Push, "pay/a", "ci"}, {"robot:ci", nil, Push, "pay/a:dev-1", "ci"}, {"robot:ci", nil, Push, "pay/a:v1", ""},
		{"robot:ci", nil, Pull, "pay/a:v1", "ci"}, {"robot:ci", nil, Push, "pay/a:" + AllTags, ""},
		{"user:carla", nil, Administer, "pay/*", "lead"}, {"user:carla", nil, Administer, Everything, ""}, {"user:carla", nil, Pull, "payroll/a", ""},
		{"user:otto", nil, Review, Everything, "audit"}, {"user:otto", nil, Pull, "pay/a", ""},
		{"user:carla", viewer, Pull, "pay/api", "lead"}, {"user:carla", viewer, Push, "pay/api", ""}, {"user:carla", viewer, Pull, "base/a", ""},
		{"user:carla", viewer, Pull, "hr/a", ""}, {"user:carla", viewer, Pull, "public/a", "public"},
	} {
		repository, tag, _ := strings.Cut(c.what, ":")
		who := strings.Fields(c.who)
		rights, access := r.For(Identity{Subject: who[0], Groups: who[1:]}, c.limit), Access{repository, c.verb}
		if rule, ok := rights.Grant(access, tag); rule != c.rule || ok != (c.rule != "") || ok != (rights.Judge(access, tag) == nil) {
			t.Errorf("%+v: got %q, %t", c, rule, ok)
		}
	}
}

func TestScopedAdminCannotChangeRulesOutsideScope(t *testing.T) {
	r := changed(t, Compile(Initial()), "", company)
	const lead = `rules {name: 'lead' who: 'user:carla' role: 'admin' repositories: 'pay/**'}`
	for what, text := range map[string]string{
		"a rule outside":             `rules {name: 'x' who: 'user:carla' role: 'viewer' repositories: ['pay/a', 'hr/a']}`,
		"the name of another's rule": `rules {name: 'hr' who: 'user:carla' role: 'viewer' repositories: 'pay/a'}`,
		"the rule initial":           prototext.Format(Initial()),
		"a group":                    `groups {name: 'release' members: 'user:carla'}`,
		"a protection from above":    `protections {name: 'releases' repositories: 'pay/**' tags: 'v*' move: 'user:carla' owner: 'pay/**'}`,
		"a protection outside":       `protections {name: 'x' repositories: 'hr/**' tags: '*' move: 'nobody' owner: 'pay/**'}`,
		"another's robot":            `robots {name: 'ci'} robots {name: 'hr' from: '192.0.2.1'}`,
		"a robot that is exempt":     `robots {name: 'ci'} robots {name: 'cleaner' description: 'mine'}`,
		"a rule for another's robot": `rules {name: 'x' who: 'robot:hr' role: 'viewer' repositories: 'pay/a'}`,
	} {
		if _, err := change(t, r, "user:carla", text); !errors.As(err, new(*DeniedError)) {
			t.Errorf("%s: %v", what, err)
		}
	}
	granted := changed(t, r, "user:carla", company+`rules {name: 'x' who: 'group:release' role: 'viewer' repositories: 'pay/a'}`)
	if owner := changed(t, granted, "", "").Owner("robot:idle"); fmt.Sprint(owner) != "[**]" {
		t.Errorf("by granting it something she has made a robot that of %v", owner)
	}
	if same := changed(t, r, "user:carla", company); !proto.Equal(same.Policy(), r.Policy()) {
		t.Errorf("the whole file again gives %v", same.Policy())
	}
	r = changed(t, r, "user:carla", `protections {name: 'mine' repositories: 'pay/api' tags: 'rc*' move: 'nobody'}`)
	if p := changed(t, r, "user:dan", "", SectionProtect).Policy().GetProtections(); len(p) != 2 {
		t.Errorf("an admin below has left the protections %v", p)
	}
	r = changed(t, r, "user:carla", lead, SectionProtect, SectionGroups)
	if p := r.Policy(); len(p.GetRules()) != 5 || len(p.GetProtections()) != 1 || len(p.GetGroups()) != 1 || !r.Robot("robot:ci").GetRetired() || r.Robot("robot:hr").GetRetired() {
		t.Errorf("her file without all that is not hers gives %v", p)
	}
	if r = changed(t, r, "user:carla", company); r.Robot("robot:ci").GetRetired() {
		t.Error("the older file does not bring her robot back")
	}
	r = changed(t, r, "", lead)
	if _, err := change(t, r, "user:carla", `rules {name: 'x' who: 'robot:hr' role: 'viewer' repositories: 'pay/a'}`); !errors.As(err, new(*DeniedError)) {
		t.Errorf("bringing another's robot back: %v", err)
	}
}

func TestScopedAdminCannotExtendAnotherAdminsRobot(t *testing.T) {
	r := changed(t, Compile(Initial()), "", company+`groups {name: 'hr' members: 'robot:hr'}`)
	const (
		protection = `protections {name: 'x' repositories: 'pay/a' tags: 'x' `
		forGroup   = `rules {name: 'x' who: 'group:hr' role: 'viewer' repositories: 'pay/a'}`
	)
	for text, wantText := range map[string]string{
		protection + `delete: 'robot:hr'}`: "exempt it from protection x",
		protection + `move: 'group:hr'}`:   "group:hr holds robot:hr",
		forGroup:                           "group:hr holds robot:hr, which belongs to the admins of hr/**",
	} {
		if _, err := change(t, r, "user:carla", text); !errors.As(err, new(*DeniedError)) || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%s: %v", text, err)
		}
	}
	changed(t, r, "user:carla", protection+`move: 'robot:ci'}`)
	granted := changed(t, r, "", company+forGroup+`groups {name: 'hr' members: 'robot:hr'}`)
	changed(t, granted, "user:carla", company+forGroup) // she may resubmit what an admin of both has granted
}

func TestInvalidPolicyIsRejected(t *testing.T) {
	rule := func(who, role, pattern, more string) string {
		return fmt.Sprintf(`rules {name: 'r' who: [%s] role: %q repositories: %q %s}`, who, role, pattern, more)
	}
	good := rule("'robot:ci'", "viewer", "a", "")
	cases := map[string]string{
		good + good:                                                                       "twice",
		good + `robots {name: 'other'}`:                                                   "not listed",
		good + `robots {name: 'ci' from: '10/8'}`:                                         "expected an address",
		rule("", "viewer", "a", ""):                                                       "matches nobody",
		rule("'nobody'", "viewer", "a", ""):                                               "matches nobody",
		rule("'group:g'", "viewer", "a", "") + `groups {name: 'g'}`:                       "matches nobody",
		rule("'ann'", "viewer", "a", ""):                                                  "expected user:NAME",
		rule("'user: ann'", "viewer", "a", ""):                                            "spaces",
		rule(`'user:a\x1b'`, "viewer", "a", ""):                                           "control",
		rule("'robot:a$b'", "viewer", "a", ""):                                            "lowercase",
		rule("'everybody'", "owner", "a", ""):                                             "expected one of viewer",
		rule("'anonymous'", "admin", "a", ""):                                             "needs a login",
		rule("'everybody'", "viewer", "a", "tags: 'v*'"):                                  "not to the role",
		rule("'everybody'", "developer", "a", "tags: 'v[0-9]'"):                           "matches nothing",
		rule("'everybody'", "viewer", "*/a", ""):                                          "project",
		rule("'everybody'", "viewer", "a/**/b", ""):                                       "only at the end",
		strings.Replace(good, "'r'", "'initial'", 1):                                      "is reserved",
		`protections {name: 'p' repositories: '**' tags: '*'}`:                            "protects nothing",
		`protections {name: 'p' repositories: '**' tags: '*' move: ['nobody', 'user:a']}`: "cannot be combined",
		`groups {name: 'g' members: 'group:h'}`:                                           "expected user:NAME or robot:NAME",
		strings.Repeat(good, MaxPolicy/20):                                                "at most",
	}
	for _, pattern := range []string{"", "A/**", "a//b", "a/", "/a", "a/../b", "a%2fb", "a/b:v1", "a/?", "/**"} {
		cases[rule("'everybody'", "viewer", pattern, "")] = "matches nothing"
	}
	for text, wantText := range cases {
		if _, err := change(t, Compile(Initial()), "", text); err == nil || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%.200s: got %v, expected %q", text, err, wantText)
		}
	}
}

func TestTheCostOfAChangeIsBounded(t *testing.T) {
	many := func(n int, format string) (out string) {
		for i := range n {
			out += fmt.Sprintf(format, i)
		}
		return out
	}
	wide := `rules {name: 'r' who: 'user:dan' role: 'admin'` + many(maxPatterns, " repositories: 'a/r%d'")
	r := changed(t, Compile(Initial()), "", wide+"}")
	if _, err := change(t, r, "user:dan", ""); err == nil || !strings.Contains(err.Error(), "more than 200 patterns") {
		t.Errorf("an admin by a thousand patterns: %v", err)
	}
	if _, err := change(t, r, "", wide+many(501, " who: 'robot:r%d'")+"}"); err == nil || !strings.Contains(err.Error(), "501000 patterns") {
		t.Errorf("robots times patterns: %v", err)
	}
	changed(t, changed(t, r, "", wide+many(400, " who: 'robot:r%d'")+"}"), "", "", SectionRules) // an accepted change can be reverted
	if _, err := change(t, r, "", many(501, "protections {name: 'p%d' repositories: 'a/b' tags: 'v' move: 'nobody'}")); err == nil || !strings.Contains(err.Error(), "exceed the limit of 1000") {
		t.Errorf("protections of one project: %v", err)
	}
}

func TestALimitedTokenAdministersOnlyWithinItsLimit(t *testing.T) {
	r := changed(t, Compile(Initial()), "", company)
	limit := &metav1.Limit{Role: "admin", Repositories: []string{"pay/api", "hr/**"}}
	next, err := r.For(Identity{Subject: "user:carla"}, limit).Apply(&metav1.ApplyPolicy{Sections: []string{SectionRules}})
	if rules := byName(next.GetRules()); err != nil || len(rules) != 7 || rules["api"] != nil {
		t.Errorf("without any rule of hers there are %v, %v", rules, err)
	}
}

// FuzzPatterns checks that patterns match like the equivalent regular expression, and that a pattern that covers another
// matches everything that the other does.
func FuzzPatterns(f *testing.F) {
	patterns := []string{"**", "a", "a/**", "a/*", "a/*/**", "a/b*", "a/*b", "a/b*b", "a/b/c"}
	for i, wide := range patterns {
		for j, name := range []string{"a", "ab", "a/b", "a/bb", "a/b/c"} {
			f.Add(wide, patterns[(i+j+len(patterns)-5)%len(patterns)], name)
		}
	}
	f.Fuzz(func(t *testing.T, wide, narrow, name string) {
		if CheckPattern(wide) != nil || CheckPattern(narrow) != nil || CheckPattern(name) != nil || strings.Contains(name, "*") {
			return
		}
		want := regexp.MustCompile("^" + strings.NewReplacer("**", ".+", "*", "[^/]*", ".", `\.`).Replace(wide) + "$").MatchString(name)
		if covers(wide, name) != want || !covers(wide, wide) || covers(wide, narrow) && covers(narrow, name) && !want {
			t.Errorf("%q matches %q: %t; it covers %q: %t", wide, name, covers(wide, name), narrow, covers(wide, narrow))
		}
	})
}

// FuzzSecrets checks that the scanner pattern matches every secret, and that no other text parses as a secret.
func FuzzSecrets(f *testing.F) {
	scanner := regexp.MustCompile(`^pontoon(robot|token)[A-Z2-7]{58}$`)
	for _, text := range []string{"", "password", robotPrefix, personalPrefix + strings.Repeat("A", 58)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, _, ok := ParseSecret(text); ok && !scanner.MatchString(text) {
			t.Errorf("%q is read as a secret", text)
		}
		for _, kind := range []string{KindRobot, KindUser} {
			secret, sum := NewSecret(kind+"x", sha256.Sum256([]byte(text)))
			got, encoded, ok := ParseSecret(secret)
			_, _, cut := ParseSecret(secret[:len(secret)-2])
			if !ok || cut || got != kind || encoded != sum || !scanner.MatchString(secret) {
				t.Errorf("%q is read as %q, %t; cut short: %t", secret, got, ok, cut)
			}
		}
	})
}

// BenchmarkApply measures the cost of a change on each node, with as many rules and robots as fit.
func BenchmarkApply(b *testing.B) {
	var text strings.Builder
	for i := range 8000 {
		fmt.Fprintf(&text, "rules {name: 'r%d' who: ['robot:ci%[1]d', 'user:u%[1]d', 'user:lead'] role: 'admin' repositories: 'team%[1]d/**'}\n", i)
	}
	r := changed(b, Compile(Initial()), "", text.String())
	for b.Loop() {
		next, err := r.For(Identity{Subject: "user:lead"}, nil).Apply(&metav1.ApplyPolicy{Policy: r.Policy(), Sections: []string{SectionRules}})
		if err != nil {
			b.Fatal(err)
		}
		Compile(next)
	}
}
