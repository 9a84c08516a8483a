package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// policyCase is a history, and either a part of its violation or the number of checks that it must count.
type policyCase struct {
	ops       []Operation
	violation string
	judged    int
}

// runPolicyCases checks one rule on each history. Operations without times run one after another, ten units apart.
func runPolicyCases(t *testing.T, rule string, cases map[string]policyCase) {
	t.Helper()
	cases["empty history"] = policyCase{}
	for name, c := range cases {
		for i := range c.ops {
			o := &c.ops[i]
			if o.Call == 0 {
				o.Call = time.Duration(10 * i)
			}
			o.Return, o.Outcome = o.Call+5, Judge(o.Kind, o.Status, nil)
		}
		all := CheckPolicies(c.ops, Policies{Offline: 100, QuotaImages: 2, Retention: map[string]int{"dev": 1, "tmp": 0}})
		got := all[slices.IndexFunc(all, func(f Finding) bool { return f.Rule == rule })]
		if (got.Broken == 0) != (c.violation == "") || !strings.Contains(fmt.Sprint(got.Violations), c.violation) {
			t.Errorf("%s: got %v, want %q", name, got.Violations, c.violation)
		}
		if c.violation != "" {
			continue
		}
		unobserved := slices.Contains((&Outcomes{Findings: all}).Verdict().Unobserved, rule)
		if got.Judged != c.judged || unobserved != (c.judged == 0) {
			t.Errorf("%s: got %d checks (unobserved: %v), want %d", name, got.Judged, unobserved, c.judged)
		}
	}
}

func TestRevocationsMustHold(t *testing.T) {
	use := func(class string, status int) Operation {
		return Operation{Kind: AccessUse, Key: "k", Class: class, Status: status}
	}
	stale := func(class string, revision uint64, call time.Duration) Operation {
		return Operation{Kind: AccessUse, Key: "k", Class: class, Status: 200, Stale: true, Revision: revision, Call: call}
	}
	revoke := func(status int) Operation { return Operation{Kind: AccessRevoke, Key: "k", Status: status} }
	after := func(ops ...Operation) []Operation {
		return append([]Operation{use(PullByTag, 200), revoke(200), {Kind: TagGet, Status: 200, Revision: 7}}, ops...)
	}
	runPolicyCases(t, "I16", map[string]policyCase{
		"denied":             {ops: after(use(PullByTag, 401), use(WriteTag, 403)), judged: 2},
		"unavailable":        {ops: after(use(PullByTag, 503))},
		"never worked":       {ops: []Operation{revoke(200), use(PullByTag, 401)}},
		"not acknowledged":   {ops: []Operation{revoke(503), use(PullByTag, 200)}},
		"concurrent":         {ops: after(Operation{Kind: AccessUse, Key: "k", Status: 200, Call: 14})},
		"without a quorum":   {ops: after(stale(PullByDigest, 6, 0)), judged: 1},
		"push":               {ops: after(use(WriteTag, 201)), violation: "tag write succeeded"},
		"with a quorum":      {ops: after(use(PullByDigest, 200)), violation: "pull by digest succeeded"},
		"stale tag":          {ops: after(stale(PullByTag, 6, 0)), violation: "pull by tag succeeded"},
		"offline too long":   {ops: after(stale(PullByDigest, 6, 116)), violation: "more than 100ns"},
		"revocation applied": {ops: after(stale(PullByDigest, 7, 0)), violation: "had applied"},
	})
}

func TestProtectedTagsMustStay(t *testing.T) {
	put := func(digest string, status int) Operation {
		return Operation{Kind: ProtectedPut, Key: "v1", Input: digest, Status: status}
	}
	get := func(digest string, status int) Operation {
		return Operation{Kind: ProtectedGet, Key: "v1", Output: digest, Status: status}
	}
	remove := func(status int) Operation { return Operation{Kind: ProtectedDelete, Key: "v1", Status: status} }
	runPolicyCases(t, "I17", map[string]policyCase{
		"denied":           {ops: []Operation{get("", 404), put("A", 201), put("B", 403), remove(403), get("A", 200)}, judged: 2},
		"no attempt":       {ops: []Operation{put("A", 503), get("", 404), get("A", 200), put("A", 201)}},
		"two writers":      {ops: []Operation{put("A", 201), put("B", 201)}, violation: "moved"},
		"moved silently":   {ops: []Operation{get("A", 200), put("B", 503), get("B", 200)}, violation: "moved"},
		"deleted":          {ops: []Operation{put("A", 503), remove(202)}, violation: "deleted"},
		"deleted silently": {ops: []Operation{put("A", 201), remove(503), get("", 404)}, violation: "disappeared"},
	})
}

func TestQuotasMustNotBeExceeded(t *testing.T) {
	list := func(tags string) Operation { return Operation{Kind: QuotaList, Key: "r", Output: tags, Status: 200} }
	runPolicyCases(t, "I18", map[string]policyCase{
		"full":        {ops: []Operation{{Kind: QuotaPut, Key: "r", Status: 403}, list("a b")}, judged: 1},
		"not reached": {ops: []Operation{{Kind: QuotaPut, Key: "r", Status: 201}, list("a")}},
		"exceeded":    {ops: []Operation{list("a b c")}, violation: "3 images"},
	})
}

func TestRetentionMustFollowItsRules(t *testing.T) {
	put := func(tag string, status int) Operation { return Operation{Kind: RetainedPut, Key: tag, Status: status} }
	list := func(tags string) Operation { return Operation{Kind: RetainedList, Output: tags, Status: 200} }
	runPolicyCases(t, "I19", map[string]policyCase{
		"selected":         {ops: []Operation{put("tmp.1", 201), put("dev.1", 201), put("dev.2", 201), list("dev.2")}, judged: 2},
		"nothing deleted":  {ops: []Operation{list(""), put("main.1", 201), {Kind: RetainedList, Status: 503}, list("main.1")}},
		"not acknowledged": {ops: []Operation{put("main.1", 503), list("")}},
		"late write":       {ops: []Operation{put("dev.1", 503), put("dev.2", 201), list("dev.1")}, judged: 1},
		"no rule":          {ops: []Operation{put("main.1", 201), list("")}, violation: "no rule selects"},
		"newest":           {ops: []Operation{put("dev.1", 201), put("dev.2", 201), list("dev.1")}, violation: "among the newest"},
		"other group":      {ops: []Operation{put("dev.1", 201), put("tmp.2", 201), list("tmp.2")}, violation: "among the newest"},
	})
}

func TestMirrorsMustCopyTheSource(t *testing.T) {
	put := func(tag string, status int) Operation {
		return Operation{Kind: MirroredPut, Key: tag, Input: "A", Status: status}
	}
	get := func(failure string) Operation {
		return Operation{Kind: MirrorGet, Key: "a", Output: "A", Error: failure}
	}
	runPolicyCases(t, "I20 content", map[string]policyCase{
		"copied":      {ops: []Operation{put("a", 503), get("")}, judged: 1},
		"not copied":  {ops: []Operation{put("a", 201), {Kind: MirrorGet, Key: "a"}}},
		"denied":      {ops: []Operation{put("a", 403), get("")}, violation: "never accepted"},
		"another tag": {ops: []Operation{put("b", 201), get("")}, violation: "never accepted"},
		"no layer":    {ops: []Operation{put("a", 201), get("404")}, violation: "incomplete"},
	})
	compare := func(source, target string) []Operation {
		return []Operation{{Kind: MirrorCompare, Input: source, Output: target}}
	}
	runPolicyCases(t, "I20 convergence", map[string]policyCase{
		"equal":   {ops: compare("A", "A"), judged: 1},
		"behind":  {ops: compare("B", "A"), violation: "target has A"},
		"missing": {ops: compare("A", ""), violation: "target has nothing"},
		"extra":   {ops: compare("", "A"), violation: "source has nothing"},
	})
}
