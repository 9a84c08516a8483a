package meta

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// expectBlocking checks that the tag prod is denied, and which vulnerabilities are suggested for an exemption.
func (c *admissionFixture) expectBlocking(d Digest, want ...string) {
	c.Helper()
	c.expect(c.move(d), "denied")
	got, err := c.view().Blocking(app, "prod", d, c.wall)
	c.must(err)
	if !slices.Equal(got, want) {
		c.Errorf("the blocking vulnerabilities are %q, expected %q", got, want)
	}
}

func (c *admissionFixture) firstRuling(d Digest) Ruling {
	c.Helper()
	all, err := c.view().Rulings(app, "prod", d, c.wall)
	c.must(err)
	return all[0]
}

// expectShortDenial checks the length of a denial, and that its only command is one of the given ones.
func (c *admissionFixture) expectShortDenial(err error, words string, commands ...string) {
	c.Helper()
	c.expect(err, "denied", words)
	text := err.Error()
	c.Log(text)
	const longestHost = 32
	if len(text)+len(" --registry ")+longestHost > 300 || !utf8.ValidString(text) {
		c.Errorf("too long (%d bytes), or not UTF-8: %q", len(text), text)
	}
	found := regexp.MustCompile("`pontoon ([^`]*)`").FindAllStringSubmatch(text, -1)
	if len(found) != 1 || !slices.Contains(commands, found[0][1]) {
		c.Errorf("expected exactly one of the commands %q: %s", commands, text)
	}
}

//test:no-replay
func TestDenialIsShortAndNamesOneCommand(t *testing.T) {
	for _, size := range []struct{ repository, tag, policy int }{{10, 6, 6}, {30, 40, 12}, {60, 128, 30}, {255, 128, 60}} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			repository := "a/" + strings.Repeat("r", size.repository-2)
			tag := "prod" + strings.Repeat("t", size.tag-4)
			policies := func(kind, fields string) (text string) {
				for i := range 5 {
					name := strings.Repeat(kind[:1], size.policy-1) + fmt.Sprint(i)
					text += fmt.Sprintf(`%s {name: %q repositories: "a/**" tags: "prod*" refuse_pulls: true %s} `, kind, name, fields)
				}
				return text
			}
			c := newAdmissionFixture(t, "")
			check := func(err error, words, command string, d Digest, arguments string) {
				t.Helper()
				commands := []string{command + repository + "@" + d.String() + arguments}
				if size.repository > 10 {
					commands = append(commands, "policy explain "+repository+"@"+d.String(), command+"--help")
				}
				c.expectShortDenial(err, words, commands...)
			}
			found := vulnerabilities(300)
			for _, f := range found {
				f.Package = strings.Repeat("é", size.policy)
			}
			stored, other, unknown := c.scan(c.image("stored"), found...), c.scan(c.image("other"), found...), c.build("unknown")
			c.must(c.put(repository, stored, "prod"))
			checkStored := func(words string) {
				t.Helper()
				check(c.put(repository, stored, tag), words, "policy explain ", stored, " --tag "+tag)
				pull, err := c.view().JudgePull(repository, "prod", stored, c.wall)
				c.must(err)
				check(pull.Refusal, words, "policy explain ", stored, "")
				c.expect(pull.Refusal, "denied", "policy violation: ")
				c.expectShortDenial(c.promote(other, repository), words, "promote a/app@"+other.String()+" "+repository+":prod --dry-run", "promote --help")
			}

			gates := policies("gates", "severity: SEVERITY_HIGH")
			c.policy(gates)
			checkStored("(and 4 more): it has CVE-00000")
			check(c.put(repository, other, tag), "it has CVE-00000", "policy explain ", other, "")
			check(c.put(repository, unknown, tag), newContentPrefix, "promote ", unknown, " "+repository+":"+tag)

			c.policy(twoSigners + policies("requirements", `signers: "ci"`) + gates)
			checkStored("(and 9 more): it has no signature")
			check(c.put(repository, unknown, tag), "sign it", "promote ", unknown, " "+repository+":"+tag)
		})
	}
}

func TestDenialSuggestsADigestIfNoTagIsAllowed(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners+`requirements {name: "r" repositories: "a/**" signers: "ci"}`)
	c.expect(c.move(c.build("new")), "denied", "Push it by digest, sign it, then run")
}

func TestShortenedDenialNamesTheMissingSigner(t *testing.T) {
	const both = `requirements {name: "signed-by-the-pipeline-and-qa" repositories: "a/**" tags: "prod" signers: ["ci", "qa"] all: true}`
	c := newAdmissionFixture(t, twoSigners+both)
	c.expect(c.move(c.release("one")), "denied", "it needs a signature by qa. Run")
}
