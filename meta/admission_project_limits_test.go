package meta

import (
	"fmt"
	"strings"
	"testing"
)

// numbered repeats a text, and formats each copy with its number.
func numbered(n int, format string) string {
	var all strings.Builder
	for i := range n {
		fmt.Fprintf(&all, format, i)
	}
	return all.String()
}

// pullCost returns the rows that the pull of the tag prod reads, and the error that denies it.
func (c *admissionFixture) pullCost(d Digest) (rows int, denial error) {
	v := c.view()
	v.SkipHotRows()
	v.src = meteredSource{v.src, &rows}
	p, err := v.JudgePull(app, "prod", d, c.wall)
	c.must(err)
	return rows, p.Refusal
}

func TestProjectRulesShareTheVulnerabilitiesThatAPullReads(t *testing.T) {
	const gate = `gates {name: "g%d" repositories: "a/**" severity: SEVERITY_HIGH refuse_pulls: true} `
	c := newAdmissionFixture(t, "")
	found := vulnerabilities(maxFindingsRead / 20)
	for _, f := range found {
		f.Id, f.Package = "CVE-1", f.GetId()
	}
	d := c.scan(c.image("one"), found...)
	c.must(c.exempt(`id: "CVE-1" repositories: "a/**"`))
	c.must(c.setOwn("a", numbered(maxAdmissionRules, gate)))
	rows, denial := c.pullCost(d)
	if c.expect(denial, "denied", "too many exempt"); rows > 2*maxFindingsRead {
		t.Errorf("the pull read %d rows", rows)
	}
	c.policy(numbered(21, gate)) // each registry-wide rule has its own limit
	c.must(c.setOwn("a", numbered(2, gate)))
	c.pulls("prod", d, "quiet")
}

func TestSignatureRulesShareTheirSearchOfIndexes(t *testing.T) {
	c := newAdmissionFixture(t, "")
	policy := func(rules int) string {
		return twoSigners + numbered(rules, `requirements {name: "r%d" repositories: "a/**" signers: "ci"} `)
	}
	c.must(c.setOwn("a", policy(1)))
	d := c.signedWith("qa")
	one, _ := c.pullCost(d)
	c.must(c.setOwn("a", policy(maxAdmissionRules)))
	if many, _ := c.pullCost(d); many != one {
		t.Errorf("a pull reads %d rows for one rule, and %d for many", one, many)
	}
}

func TestPatternsOfAProjectAreLimited(t *testing.T) {
	c := newAdmissionFixture(t, "")
	gate := `gates {name: "g%d" repositories: "a/**" severity: SEVERITY_HIGH ` + numbered(maxRulePatterns-1, `tags: "t%d" `) + "} "
	full := numbered(maxProjectPatterns/maxRulePatterns, gate)
	c.must(c.setOwn("a", full))
	c.expect(c.setOwn("a", full+signedProd), "too_large", "2002 repository and tag patterns")
	c.policy(full + signedProd)
}

func TestProjectRulesApplyToRestoresImportsAndCaches(t *testing.T) {
	c := newAdmissionFixture(t, "")
	d := c.image("unsigned")
	c.must(c.setOwn("a", ownSigner("a", "team")))
	c.expect(c.text(`restore_content {repository: %q life: %d tags {tag: "prod" digest: %s}}`, app, c.view().life(app).Created, quoted(d.Bytes())), "denied", "a/r")
	c.must(c.text(`adopt_store {name: "old"}`))
	c.expect(c.text(`adopt_content {store: "old" repository: %q tags {name: "prod" now {digest: %s date: 1}}}`, app, quoted(d.Bytes())), "denied", "a/r")

	signed := c.signedWith("team")
	c.must(c.move(signed))
	c.remove(signed)
	c.must(c.revoke("KEY", sumOf("team"), ""))
	c.expect(c.restore(), "denied", "a/r", "revoked")

	c = newAdmissionFixture(t, "")
	c.must(c.setOwn("a", strings.Replace(ownSigner("a", "team"), `signers: "ci"`, `signers: "ci" refuse_pulls: true`, 1)+cleanProd))
	c.must(c.text(`put_remote {remote {name: "hub" url: "https://hub.invalid"}}`))
	c.must(c.text(`set_proxy {proxy {repositories: "a/**" remote: "hub" allow: "**"}}`))
	c.by = Fetcher()
	d = c.image("cached")
	c.must(c.text(`follow_tag {repository: %q tag: "prod" digest: %s}`, app, quoted(d.Bytes())))
	c.pulls("prod", d, "denied")
	lacks, _ := c.view().Proxies().LacksSignature(app, d, c.wall)
	if scans, _ := c.view().Proxies().ScansPlatforms(app); !lacks || !scans {
		t.Errorf("the cache fetches signatures: %v, and platforms: %v", lacks, scans)
	}
}
