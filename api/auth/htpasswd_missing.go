package auth

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// A name can be missing from the htpasswd file because its user was removed, or because a tool is rewriting the file. The functions
// below distinguish the two, and keep a removal in effect until the metadata has recorded it (AUTH-6).

const (
	// rewriteTime is how long a changed file must stay the same before its missing users count as removed, because tools write a file
	// in several steps.
	rewriteTime = 2 * time.Second
	// maxRewriteTime is the time after which a missing user counts as removed even if the file keeps changing. It allows for
	// hashing about a thousand passwords with bcrypt cost 12.
	maxRewriteTime = 5 * time.Minute
)

// pendingRemoval describes a missing user whose removal is not recorded yet.
type pendingRemoval struct {
	// line is the fingerprint of the user's last line, or meta.UnknownLine.
	line string
	// due is the time from which the user counts as removed.
	due time.Time
}

// awaitRemovals returns the subjects that count as removed. missing has the last lines of the subjects that are not in set.
// It waits for at most rewriteTime.
func (p *htpasswdFile) awaitRemovals(ctx context.Context, set *userSet, missing map[string]string) []string {
	due := p.scheduleRemovals(missing, maxRewriteTime)
	if len(due) < len(missing) && !p.staysUnchanged(ctx, set) {
		return due
	}
	p.scheduleRemovals(missing, 0)
	return slices.Collect(maps.Keys(missing))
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
func (p *htpasswdFile) scheduleRemovals(missing map[string]string, delay time.Duration) (removed []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, set := time.Now(), p.current.Load()
	for subject, line := range missing {
		if set.hasSubject(subject) {
			continue
		}
		removal, isScheduled := p.pendingRemovals[subject]
		if !isScheduled || removal.due.After(now.Add(delay)) {
			removal = pendingRemoval{line: line, due: now.Add(delay)}
		}
		p.pendingRemovals[subject] = removal
		if !now.Before(removal.due) {
			removed = append(removed, subject)
		}
	}
	p.saveRemovals()
	return removed
}

// ignoreReusedNames deletes from a new version of the file the names that return with another line after an unrecorded removal.
// Such a line would otherwise count as a password change, and get the former user's roles and tokens. The caller holds mu.
func (p *htpasswdFile) ignoreReusedNames(users map[string][]byte, names map[string]bool) {
	p.ignoresLines = false
	for subject, removal := range p.pendingRemovals {
		name := strings.TrimPrefix(subject, policy.KindUser)
		if !names[name] {
			continue
		}
		isSameLine := removal.line == fingerprint(name, users[name])
		if isSameLine || p.standby || time.Now().Before(removal.due) {
			delete(p.pendingRemovals, subject)
			continue
		}
		delete(users, name)
		delete(names, name)
		p.ignoresLines = true
		p.log.Warn("htpasswd: a new line is ignored until the cluster has recorded the removal of its name", "path", p.path, "user", name)
	}
	p.saveRemovals()
}

// finishRemovals activates the ignored lines of the subjects whose removals have been recorded.
func (p *htpasswdFile) finishRemovals(isRecorded func(subject string) bool) {
	p.mu.Lock()
	maps.DeleteFunc(p.pendingRemovals, func(subject string, _ pendingRemoval) bool { return isRecorded(subject) })
	p.saveRemovals()
	mustReload := p.ignoresLines
	if mustReload { // The file must be installed again, although it has not changed.
		p.seen.sum, p.seen.settled = [sha256.Size]byte{}, false
	}
	p.mu.Unlock()
	if mustReload {
		p.reloadIfChanged()
	}
}

// loadRemovals restores the pending removals of the node's previous process.
func (p *htpasswdFile) loadRemovals() error {
	data, err := os.ReadFile(p.removalsPath)
	if errors.Is(err, os.ErrNotExist) { // also for an empty path
		return nil
	}
	if err == nil {
		err = json.Unmarshal(data, &p.savedRemovals)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w; if it is damaged, remove the htpasswd lines that reuse a name, and then delete %[1]s",
			p.removalsPath, err)
	}
	for subject, line := range p.savedRemovals {
		p.pendingRemovals[subject] = pendingRemoval{line: line}
	}
	return nil
}

// saveRemovals writes the removals that are due to the node's disk, if they have changed. It omits the others, because a rewrite may
// finish while the node is stopped. After a failure, the next call tries again. The caller holds mu.
func (p *htpasswdFile) saveRemovals() {
	lines := map[string]string{}
	for subject, removal := range p.pendingRemovals {
		if !time.Now().Before(removal.due) {
			lines[subject] = removal.line
		}
	}
	if p.removalsPath == "" || maps.Equal(lines, p.savedRemovals) {
		return
	}
	data, err := json.Marshal(lines)
	if err == nil {
		err = p.writeFile(p.removalsPath, data)
	}
	if err != nil {
		p.log.Warn("htpasswd: failed to save the removals that the cluster has not recorded", "path", p.removalsPath, "error", err)
		return
	}
	p.savedRemovals = lines
}
