package anomaly

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	day        = 24 * time.Hour
	pullAction = "manifest.pull"
	// maxProfiles limits the identities. The one that pulled least recently is replaced (ANOMALY-4).
	maxProfiles = 20_000
	// profileLife is the time without pulls after which an identity is forgotten.
	profileLife = 400 * day
)

// detector evaluates pulls, which it expects roughly in the order of their time. It is not safe for concurrent use.
type detector struct {
	rules Rules
	// reportFrom is the time before which pulls are only learned from.
	reportFrom time.Time
	profiles   map[string]*metav1.PullProfile
	windows    windows
	// changed holds the identities whose profiles must be saved or deleted, with their new alerts.
	changed map[string][]*metav1.AnomalyAlert
	// unsavedAlerts is the number of alerts in changed.
	unsavedAlerts int
}

func newDetector(rules Rules, reportFrom time.Time, saved []*metav1.PullProfile) *detector {
	d := &detector{
		rules:      rules,
		reportFrom: reportFrom,
		profiles:   map[string]*metav1.PullProfile{},
		changed:    map[string][]*metav1.AnomalyAlert{},
	}
	for _, p := range saved {
		d.profiles[p.GetIdentity()] = p
	}
	return d
}

// pull is an audit record with its time and the profile of its identity.
type pull struct {
	*auditv1.Record
	at      time.Time
	profile *metav1.PullProfile
}

func (p pull) identity() string { return p.profile.GetIdentity() }

// observe evaluates one audit record. It ignores everything but successful manifest GETs, and the pulls of the scanners that
// the registry itself calls.
func (d *detector) observe(r *auditv1.Record) {
	if r.GetAction() != pullAction || r.GetOutcome() != "accepted" || r.GetMethod() == policy.MethodScan {
		return
	}
	p := pull{r, r.GetTimestamp().AsTime(), d.profile(identityOf(r.GetUser()))}
	d.touch(p, &p.profile.LastPull)
	d.checkSecret(p)
	if matchesIdentity(d.rules.Exempt, p.identity()) {
		return
	}
	if policy.Covers(d.rules.Decoys, r.GetRepository()) && d.startCooldown(p, ruleDecoy) {
		d.raise(p, ruleDecoy, "pulled the decoy repository "+r.GetRepository(), p.at, "--repository", r.GetRepository())
	}
	d.checkWindow(p)
}

func (d *detector) profile(identity string) *metav1.PullProfile {
	if p := d.profiles[identity]; p != nil {
		return p
	}
	if len(d.profiles) >= maxProfiles {
		var oldest *metav1.PullProfile
		for _, p := range d.profiles {
			if oldest == nil || p.GetLastPull() < oldest.GetLastPull() {
				oldest = p
			}
		}
		d.forget(oldest.GetIdentity())
	}
	d.profiles[identity] = &metav1.PullProfile{Identity: identity}
	return d.profiles[identity]
}

func (d *detector) forget(identity string) {
	delete(d.profiles, identity)
	d.markChanged(identity)
}

// expire frees the memory of identities that have stopped pulling.
func (d *detector) expire(now time.Time) {
	d.windows.expire(now)
	for identity, p := range d.profiles {
		if now.Sub(time.Unix(0, p.GetLastPull())) > profileLife {
			d.forget(identity)
		}
	}
}

func (d *detector) markChanged(identity string) {
	if _, marked := d.changed[identity]; !marked {
		d.changed[identity] = nil
	}
}

// touch advances a time in a profile to that of the pull. To limit writes, only a new day makes it necessary to save the profile.
func (d *detector) touch(p pull, last *int64) {
	if p.at.UnixNano() <= *last {
		return
	}
	if dayOf(p.at) != dayOf(time.Unix(0, *last)) {
		d.markChanged(p.identity())
	}
	*last = p.at.UnixNano()
}

func dayOf(t time.Time) int64 { return t.UnixNano() / int64(day) }

func (d *detector) learning(p pull) bool { return p.at.Before(d.reportFrom) }

func (d *detector) inCooldown(p pull, rule string) bool {
	return slices.ContainsFunc(p.profile.GetAlerts(), func(t *metav1.AlertTally) bool {
		return t.GetRule() == rule && p.at.Sub(time.Unix(0, t.GetLast())) < d.rules.Cooldown
	})
}

// startCooldown reports whether a rule may raise an alert for the pull, and if so records that it did (ANOMALY-1).
func (d *detector) startCooldown(p pull, rule string) bool {
	if d.learning(p) || d.inCooldown(p, rule) {
		return false
	}
	i := slices.IndexFunc(p.profile.GetAlerts(), func(t *metav1.AlertTally) bool { return t.GetRule() == rule })
	if i < 0 {
		i, p.profile.Alerts = len(p.profile.Alerts), append(p.profile.Alerts, &metav1.AlertTally{Rule: rule})
	}
	p.profile.Alerts[i].Count++
	p.profile.Alerts[i].Last = p.at.UnixNano()
	return true
}

// raise adds an alert. Its evidence is the identity's pulls that match the filter flags, from since until an hour after the
// pull, so that it also shows how the activity continued.
func (d *detector) raise(p pull, rule, text string, since time.Time, filter ...string) {
	if d.learning(p) {
		return
	}
	if isSearchable(p.identity()) {
		filter = append([]string{"--actor", p.identity()}, filter...)
	}
	filter = append(filter, "--action", pullAction, "--outcome", "accepted",
		"--since", formatTime(since), "--until", formatTime(p.at.Add(window)))
	d.unsavedAlerts++
	d.changed[p.identity()] = append(d.changed[p.identity()], &metav1.AnomalyAlert{
		Rule: rule, Identity: p.identity(), Time: p.at.UnixNano(), Address: p.GetIp(),
		Summary: units.Escape(p.identity() + " " + text), Evidence: auditCommand(filter...),
	})
}

// isSearchable reports whether an identity can be pasted as the value of --actor. That flag rejects * and trims spaces, and the
// outputs of an alert replace unprintable characters.
func isSearchable(identity string) bool {
	isSpecial := func(r rune) bool { return r == '*' || !unicode.IsPrint(r) }
	return identity == strings.TrimSpace(identity) && !strings.ContainsFunc(identity, isSpecial)
}

// update is a profile to save, with the alerts that it records.
type update struct {
	profile *metav1.PullProfile
	alerts  []*metav1.AnomalyAlert
}

// takeUpdates returns the changes since the last call. The profile of a forgotten identity has only its name.
func (d *detector) takeUpdates() (all []update) {
	for _, identity := range slices.Sorted(maps.Keys(d.changed)) {
		p := d.profiles[identity]
		if p == nil {
			p = &metav1.PullProfile{Identity: identity}
		}
		all = append(all, update{p, d.changed[identity]})
	}
	clear(d.changed)
	d.unsavedAlerts = 0
	return all
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// auditCommand returns a `pontoon audit` command whose arguments are quoted for a POSIX shell.
func auditCommand(args ...string) string {
	const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.:/@+"
	command := "pontoon audit"
	for _, arg := range args {
		if strings.Trim(arg, safe) != "" {
			arg = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
		command += " " + arg
	}
	return command
}

// gapAlert returns an alert with the first of some reasons why pulls may not have been evaluated.
func gapAlert(text string, reasons []string, since, now time.Time) *metav1.AnomalyAlert {
	const maxReason = 300
	text += ": " + units.Escape(units.Shorten(reasons[0], maxReason))
	if len(reasons) > 1 {
		text += fmt.Sprintf(" (and %d more)", len(reasons)-1)
	}
	return &metav1.AnomalyAlert{
		Rule:     ruleGap,
		Time:     now.UnixNano(),
		Summary:  text,
		Evidence: auditCommand("--actor", "system:audit", "--since", formatTime(since)),
	}
}
