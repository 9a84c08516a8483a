package auth

import (
	"context"
	"crypto/sha256"
	"maps"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// A name can be missing from the file because its user was removed, or because a tool is rewriting the file. This file decides between
// the two, and keeps a removal in effect until the metadata has recorded it (AUTH-6).

const (
	// rewriteTime is how long a changed file must stay the same before its missing users count as removed, because tools write a file
	// in several steps.
	rewriteTime = 2 * time.Second
	// maxRewriteTime is the time after which a missing user counts as removed even if the file keeps changing. It allows for
	// hashing about a thousand passwords with bcrypt cost 12.
	maxRewriteTime = 5 * time.Minute
)

// awaitRemovals returns those subjects, which are missing from set, that count as removed. It waits for at most rewriteTime.
func (p *htpasswdFile) awaitRemovals(ctx context.Context, set *userSet, subjects []string) []string {
	due := p.scheduleRemovals(subjects, maxRewriteTime)
	if len(due) < len(subjects) && !p.staysUnchanged(ctx, set) {
		return due
	}
	p.scheduleRemovals(subjects, 0)
	return subjects
}

// staysUnchanged waits for rewriteTime, and reports whether the file is still the same. Comparing the sets is not enough,
// because an invalid file, such as a truncated one, leaves the previous set in use.
func (p *htpasswdFile) staysUnchanged(ctx context.Context, set *userSet) bool {
	before := p.seenSum()
	select {
	case <-ctx.Done():
		return false
	case <-time.After(rewriteTime):
		p.reloadIfChanged()
		return p.current.Load() == set && p.seenSum() == before
	}
}

// scheduleRemovals makes the missing subjects count as removed after a delay, unless they already have an earlier time.
// It returns the subjects that count as removed now.
func (p *htpasswdFile) scheduleRemovals(subjects []string, delay time.Duration) (removed []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, set := time.Now(), p.current.Load()
	for _, subject := range subjects {
		if set.hasSubject(subject) {
			continue
		}
		name := strings.TrimPrefix(subject, policy.KindUser)
		due, isScheduled := p.removalTimes[name]
		if !isScheduled || due.After(now.Add(delay)) {
			due = now.Add(delay)
		}
		p.removalTimes[name] = due
		if !now.Before(due) {
			removed = append(removed, subject)
		}
	}
	return removed
}

// withholdReusedNames deletes from a new version of the file the names that return with another line after an unrecorded removal.
// Such a line would otherwise count as a password change, and get the former user's roles and tokens. The caller holds mu.
func (p *htpasswdFile) withholdReusedNames(users map[string][]byte, names map[string]bool) {
	p.withholds = false
	for name, due := range p.removalTimes {
		if !names[name] {
			continue
		}
		isFormerLine := p.current.Load().former[fingerprint(name, users[name])] == name
		if isFormerLine || p.standby || time.Now().Before(due) {
			delete(p.removalTimes, name)
			continue
		}
		delete(users, name)
		delete(names, name)
		p.withholds = true
		p.log.Warn("htpasswd: a new line is ignored until the cluster has recorded the removal of its name", "path", p.path, "user", name)
	}
}

// finishRemovals activates the withheld lines of the subjects whose removals have been recorded.
func (p *htpasswdFile) finishRemovals(isRecorded func(subject string) bool) {
	p.mu.Lock()
	maps.DeleteFunc(p.removalTimes, func(name string, _ time.Time) bool { return isRecorded(policy.KindUser + name) })
	withholds := p.withholds
	if withholds { // The file must be installed again, although it has not changed.
		p.seen.sum, p.seen.settled = [sha256.Size]byte{}, false
	}
	p.mu.Unlock()
	if withholds {
		p.reloadIfChanged()
	}
}
