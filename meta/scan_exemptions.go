package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// MaxExemption is the longest duration of an exemption, in nanoseconds, so that a forgotten exemption expires.
	MaxExemption = 400 * units.Day
	// maxExemptions limits the exemptions of one project, and those for **. Each of these sets is one row.
	maxExemptions = 500
)

func exemptionKey(k []byte, pattern string) []byte {
	first, _, _ := strings.Cut(pattern, "/")
	return nameKey(k, rangeExemption, first)
}

// exemptions returns the exemptions of the project that a repository or pattern belongs to, sorted by vulnerability ID.
// The pattern ** has its own list. Some exemptions may have expired.
func (r *rows) exemptions(pattern string) []*metav1.Exemption {
	return lookup[metav1.Exemptions](r, exemptionKey(r.key[:0], pattern)).GetExemptions()
}

func byVulnerability(e *metav1.Exemption, id string) int {
	return strings.Compare(strings.ToUpper(e.GetId()), strings.ToUpper(id))
}

// stripTitle removes the title that some scanners append to an ID, as in "RHSA-2023:5455: glibc security update".
func stripTitle(id string) string {
	id, _, _ = strings.Cut(id, ": ")
	return id
}

// ExemptionID returns a vulnerability's ID without its title, for use in a suggested command that creates an exemption.
// It returns the placeholder "ID" if the ID is not safe to paste into a shell.
func ExemptionID(id string) string {
	id = stripTitle(id)
	if id == "" || strings.Trim(strings.ToLower(id), "abcdefghijklmnopqrstuvwxyz0123456789-_.:") != "" || id[0] == '-' {
		return "ID"
	}
	return id
}

// exemption returns the first unexpired exemption in all that covers the vulnerability f, or nil. platform is the
// manifest in which f was found, and image is that manifest or an index that contains it. An exemption without a package
// or digest matches every package or image.
func (ev *evaluator) exemption(all []*metav1.Exemption, image, platform Digest, f *metav1.Finding) *metav1.Exemption {
	id := stripTitle(f.GetId())
	i, _ := slices.BinarySearchFunc(all, id, byVulnerability)
	for ; i < len(all) && byVulnerability(all[i], id) == 0; i++ {
		e, exempted := all[i], Digest(all[i].GetDigest())
		if ev.now < e.GetUntil() && policy.Covers([]string{e.GetRepositories()}, ev.ruleName()) &&
			cmp.Or(e.GetPackage(), f.GetPackage()) == f.GetPackage() &&
			(exempted == "" || exempted == image || exempted == platform || ev.contains(exempted, platform)) {
			return e
		}
	}
	return nil
}

// contains reports whether an index lists the platform manifest, directly or through nested indexes. Below cluster
// version 10, the check of a tag update ignores nested indexes, so that old log entries replay with their original
// results.
func (ev *evaluator) contains(index, platform Digest) bool {
	return ev.has(childKey(nil, ev.repository, platform, index)) || (ev.strict() && slices.Contains(ev.lineage(platform).all, index))
}

// Exemption returns an exemption that covers the vulnerability f in a platform manifest of an image, or nil. It prefers
// the project's exemptions to those for **. now is the wall time in Unix nanoseconds.
func (v *View) Exemption(repository string, image, platform Digest, f *metav1.Finding, now int64) (*metav1.Exemption, error) {
	return v.ExemptionFor(repository, "", image, platform, f, now)
}

// ExemptionFor is like Exemption, for the rules of one tag, or of all tags if tag is empty. It skips the exemptions of
// project admins if a rule that blocks the vulnerability denies them.
func (v *View) ExemptionFor(repository, tag string, image, platform Digest, f *metav1.Finding, now int64) (*metav1.Exemption, error) {
	ev := v.evaluator(repository, now)
	denied := slices.ContainsFunc(v.verdicts.GetGates(), func(g *metav1.Gate) bool {
		return ev.deniesProjectExemptions(g) && policy.Covers(g.GetRepositories(), repository) && (tag == "" || appliesToTag(g, tag)) &&
			f.GetSeverity() >= g.GetSeverity() && (f.GetFixed() != "" || !g.GetIgnoreUnfixed())
	})
	own := ev.exemption(ev.projectExemptions(denied), image, platform, f)
	return cmp.Or(own, ev.exemption(v.exemptions(policy.Everything), image, platform, f)), v.err
}

func (ev *evaluator) deniesProjectExemptions(g *metav1.Gate) bool {
	return g.GetDenyProjectExemptions() && ev.strict()
}

// projectExemptions returns the exemptions in the repository's project, or only those that registry-wide admins created.
func (ev *evaluator) projectExemptions(onlyByRegistryAdmins bool) []*metav1.Exemption {
	all := ev.exemptions(ev.ruleName())
	if !onlyByRegistryAdmins {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(e *metav1.Exemption) bool { return !e.GetByRegistryAdmin() })
}

// mayOverlap reports whether a repository might match both a pattern and one of a rule's patterns.
func mayOverlap(patterns []string, pattern string) bool {
	return policy.Covers(patterns, pattern) || slices.ContainsFunc(patterns, func(p string) bool {
		return policy.Covers([]string{pattern}, p) ||
			(ProjectOf(p) == ProjectOf(pattern) && strings.Contains(p, "*") && strings.Contains(pattern, "*"))
	})
}

// IgnoredBy returns the names of the registry-wide rules that ignore an exemption, because no registry-wide admin created
// it. It reads no row.
func (v *View) IgnoredBy(e *metav1.Exemption) (gates []string) {
	return ignoredBy(v.verdicts, e)
}

func ignoredBy(p *metav1.VerdictPolicy, e *metav1.Exemption) (gates []string) {
	if e.GetByRegistryAdmin() || e.GetRepositories() == policy.Everything {
		return nil
	}
	for _, g := range p.GetGates() {
		if g.GetDenyProjectExemptions() && mayOverlap(g.GetRepositories(), e.GetRepositories()) {
			gates = append(gates, g.GetName())
		}
	}
	return gates
}

// checkExemptionAllowed denies a project admin's exemption if a registry-wide rule forbids it and no other rule could use it.
func (t *change) checkExemptionAllowed(pattern string) (err error) {
	if t.system.GetVersion() < version10 || t.rights.Allows(policy.Administer, policy.Everything) {
		return nil
	}
	for _, g := range t.policyOf(pattern).GetGates() {
		switch {
		case !g.GetDenyProjectExemptions() && mayOverlap(g.GetRepositories(), pattern):
			return nil
		case g.GetDenyProjectExemptions() && policy.Covers(g.GetRepositories(), pattern):
			err = Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_VERDICT,
				"the registry-wide vulnerability policy %s does not accept exemptions by project admins: "+
					"ask a registry-wide admin to create the exemption", g.GetName())
		}
	}
	return err
}

// losesApproval reports whether a rule that accepts an existing exemption, which may be nil, would ignore the caller's replacement.
func (t *change) losesApproval(existing *metav1.Exemption) bool {
	if t.system.GetVersion() < version12 || !existing.GetByRegistryAdmin() || t.rights.Allows(policy.Administer, policy.Everything) {
		return false
	}
	pattern := existing.GetRepositories()
	return len(ignoredBy(t.policyOf(pattern), &metav1.Exemption{Repositories: pattern})) > 0
}

// Exemptions lists the unexpired exemptions, sorted by project and vulnerability. now is the wall time in Unix
// nanoseconds.
func (v *View) Exemptions(now int64) (all []*metav1.Exemption, err error) {
	v.scan(prefixKey(nil, rangeExemption), nil, func(k, value []byte) bool {
		row := &metav1.Exemptions{}
		v.decode(k, value, row)
		all = append(all, row.GetExemptions()...)
		return true
	})
	return slices.DeleteFunc(all, func(e *metav1.Exemption) bool { return e.GetUntil() <= now }), v.err
}

func checkExemption(e *metav1.Exemption, now int64) error {
	if len(e.GetDigest()) > 0 {
		if _, err := UnpackDigest(e.GetDigest()); err != nil {
			return err
		}
	}
	switch id := e.GetId(); {
	case id == "" || len(id) > maxName ||
		strings.ContainsFunc(id, func(r rune) bool { return r <= ' ' || r > '~' || r == '*' || r == ',' }):
		return invalid(metav1.Noun_NOUN_VERDICT, "exemption: got %.80q, expected the id of one vulnerability, such as CVE-2024-3094", id)
	case strings.ContainsFunc(e.GetName(), unicode.IsControl):
		return invalid(metav1.Noun_NOUN_VERDICT, "name of the exemption: got %.80q, expected one line", e.GetName())
	case len(e.GetPackage()) > maxName:
		return invalid(metav1.Noun_NOUN_VERDICT,
			"exemption: got a package of %d bytes, at most %d are accepted", len(e.GetPackage()), maxName)
	case e.GetUntil() <= now || e.GetUntil() > now+MaxExemption:
		return invalid(metav1.Noun_NOUN_VERDICT, "exemption: expected an end in the future, within %s", units.Duration(MaxExemption))
	}
	return checkReason(e.GetReason())
}

// coversExemption reports whether e applies to everything that other, an exemption with the same pattern, applies to.
func coversExemption(e, other *metav1.Exemption) bool {
	return byVulnerability(e, other.GetId()) == 0 && cmp.Or(e.GetPackage(), other.GetPackage()) == other.GetPackage() &&
		cmp.Or(Digest(e.GetDigest()), Digest(other.GetDigest())) == Digest(other.GetDigest())
}

// setExemption creates or replaces the exemption with the given name and pattern, or deletes it if Until is 0. A
// replacement must cover everything that the old exemption covered. The expired exemptions in the same row are deleted
// too.
func (t *change) setExemption(c *metav1.SetExemption) (*metav1.Result, error) {
	e := &metav1.Exemption{}
	proto.Merge(e, c.GetExemption())
	name, pattern := e.GetName(), e.GetRepositories()
	if err := policy.CheckPattern(pattern); err != nil {
		return nil, invalid(metav1.Noun_NOUN_VERDICT, "exemption: %v", err)
	}
	if err := checkName(metav1.Noun_NOUN_VERDICT, "name of the exemption", name); err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(t.editExemptions(pattern), func(o *metav1.Exemption) bool { return o.GetUntil() <= t.wall })
	var existing *metav1.Exemption
	if i := slices.IndexFunc(all, func(o *metav1.Exemption) bool { return o.GetName() == name && o.GetRepositories() == pattern }); i >= 0 {
		existing = all[i]
		all = slices.Delete(all, i, i+1)
	}
	switch err := cmp.Or(checkExemption(e, t.wall), t.checkExemptionAllowed(pattern)); {
	case e.GetUntil() == 0 && existing == nil:
		return nil, unknown(metav1.Noun_NOUN_VERDICT, "exemption %.80q of %s: not found, or expired", name, pattern)
	case e.GetUntil() == 0:
		t.event(&metav1.Event{Action: metav1.Action_ACTION_END_EXEMPTION, Repository: pattern, Subject: name})
	case err != nil:
		return nil, err
	case t.losesApproval(existing):
		return nil, Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_VERDICT, "exemption %.80q of %s: "+
			"was created by a registry-wide admin, and a registry-wide vulnerability policy would ignore your replacement: "+
			"ask a registry-wide admin to change it", name, pattern)
	case existing != nil && !coversExemption(e, existing): // the default name does not include the image, so names can collide
		return nil, conflict(metav1.Noun_NOUN_VERDICT, "exemption %.80q of %s: "+
			"applies to another vulnerability, image or package, and would be replaced: "+
			"choose another name, or delete that exemption first", name, pattern).See("name")
	case len(all) >= maxExemptions:
		return nil, tooLarge(metav1.Noun_NOUN_VERDICT,
			"exemption: the project has the maximum of %d: delete some, or use a pattern", len(all))
	default:
		e.Set = t.stamp()
		if t.system.GetVersion() >= version10 {
			e.ByRegistryAdmin = t.rights.Allows(policy.Administer, policy.Everything)
		}
		i, _ := slices.BinarySearchFunc(all, e.GetId(), byVulnerability)
		all = slices.Insert(all, i, e)
		t.event(&metav1.Event{
			Action: metav1.Action_ACTION_EXEMPT, Repository: pattern, After: e.GetDigest(),
			Subject: fmt.Sprintf("%s: %s for %ds: %s",
				name, strings.TrimSpace(e.GetId()+" "+e.GetPackage()), (e.GetUntil()-t.wall)/units.Second, e.GetReason()),
		})
	}
	t.noteRevocation(e.GetUntil() < existing.GetUntil())
	t.putExemptions(exemptionKey(nil, pattern), &metav1.Exemptions{Exemptions: all})
	return nil, nil
}

func (t *change) editExemptions(pattern string) []*metav1.Exemption {
	if t.shared != nil && t.shared.exemptions != nil {
		return t.shared.exemptions.GetExemptions()
	}
	return t.exemptions(pattern)
}

func (t *change) putExemptions(key []byte, row *metav1.Exemptions) {
	switch {
	case t.shared != nil:
		t.shared.exemptions = row
	case len(row.GetExemptions()) == 0:
		t.del(key)
	default:
		t.put(key, row)
	}
}
