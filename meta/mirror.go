package meta

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeMirror        byte = 0x6e // name mirror -> Mirror
	rangeMirrorFailure byte = 0x6f // name mirror, name repository, name reference -> Setback
)

// mirrorFeature declares the commands, key ranges and events of mirrors.
var mirrorFeature = feature{
	commands: []commandSpec{
		command(version8, mayCreateMirror, withChange(mirrors.create)),
		command(version10, mayUpdateMirror, withChange(mirrors.update)),
		command(version8, adminOfAny, withChange(mirrors.remove)),
		command(version8, adminOfAny, withChange(mirrors.control)),
		command(version8, nodesOnly, withChange(mirrors.advance)),
	},
	ranges: []keyRange{
		{rangeMirror, "mirror", restoreKeep}, // continues from the snapshot once the pause has ended
		{rangeMirrorFailure, "setback", restoreKeep},
	},
	actions: actionNames{
		metav1.Action_ACTION_CREATE_MIRROR: "mirror.create",
		metav1.Action_ACTION_UPDATE_MIRROR: "mirror.update",
		metav1.Action_ACTION_REMOVE_MIRROR: "mirror.remove",
		metav1.Action_ACTION_RUN_MIRROR:    "mirror.run",
		metav1.Action_ACTION_STEER_MIRROR:  "mirror.steer",
	},
}

func mayCreateMirror(t accounts, c *metav1.CreateMirror) error {
	return t.may(policy.Administer, c.GetRule().GetRepositories())
}

const (
	// MaxSetbacks limits the failed tasks that are recorded individually for one mirror.
	MaxSetbacks = 1000
	// Limits of the mirrors that are registry-wide and in one project, and of the size of a rule in bytes.
	maxMirrors, maxProjectMirrors, maxMirrorBytes = 200, 20, 8 << 10
)

var mirrorKind = namedKind{rangeMirror, metav1.Noun_NOUN_MIRROR, "replication rules", maxProjectMirrors, maxMirrors}

// mirrors implements the commands for mirrors.
type mirrors struct{ tx *change }

func mirrorCursor(name string) []byte { return cursorKey("", "mirror "+name) }

func mirrorFailureKey(name string, task *metav1.MirrorTask) []byte {
	return addName(addName(nameKey(nil, rangeMirrorFailure, name), task.GetRepository()), task.GetReference())
}

func badMirror(format string, args ...any) error {
	return invalid(metav1.Noun_NOUN_MIRROR, format, args...)
}

// checkMirrorTags validates the tag patterns of the named field.
func checkMirrorTags(name string, patterns []string) error {
	for _, pattern := range patterns {
		if err := policy.CheckTagPattern(pattern); err != nil {
			return field.Prefixf(name, "", "%w", err)
		}
	}
	return nil
}

func checkMirrorRule(r *metav1.MirrorRule) error {
	if proto.Size(r) > maxMirrorBytes {
		return tooLarge(metav1.Noun_NOUN_MIRROR, "replication rule: has more than %d bytes with its patterns", maxMirrorBytes)
	}
	_, err := policy.NewRename(r.GetRepositories(), r.GetRemoteRepositories())
	err = cmp.Or(err, checkMirrorTags("tags", r.GetTags()), checkMirrorTags("except_tags", r.GetExceptTags()))
	switch requests := r.GetRequestsPerSecond(); {
	case err != nil:
		return badMirror("%w", err)
	case r.GetPull() && r.GetEvents():
		return badMirror("pull replication cannot follow events, because other registries have no event feed: give it a schedule")
	case r.GetDeletes() && !r.GetEvents():
		return badMirror("deletions are replicated only from events, so they need push replication that follows events")
	case r.GetOverwrite() < 0 || r.GetOverwrite() > metav1.Overwrite_OVERWRITE_NEVER:
		return badMirror("overwrite: got %d, expected older, always or never", r.GetOverwrite())
	case r.GetBytesPerSecond() != 0 && r.GetBytesPerSecond() < 1<<10:
		return badMirror("bandwidth: got %d bytes a second, expected at least 1 KiB", r.GetBytesPerSecond())
	case requests != 0 && !(requests >= 1 && requests <= 1e6): // also NaN
		return badMirror("requests a second: got %v, expected 1 to a million", requests)
	}
	return nil
}

// check validates a new or updated mirror. A project may use only its own names and the remotes that are available to it.
func (t mirrors) check(name string, r *metav1.MirrorRule, isNew bool) error {
	if err := checkMirrorRule(r); err != nil {
		return err
	}
	prefix, project := "", ""
	if r.GetRepositories() != policy.Everything {
		project, _, _ = strings.Cut(r.GetRepositories(), "/")
		prefix = project + "/"
	}
	switch base, ok := strings.CutPrefix(name, prefix); {
	case !isNew && (!ok || ParseTag(base) != nil):
		return badMirror("replication rule %s: cannot move to %s, because its name determines its project: create another rule",
			name, r.GetRepositories())
	case !ok || ParseTag(base) != nil:
		return badMirror("name of a replication rule for %s: got %.80q, expected %sNAME, of letters, digits, . _ and -",
			r.GetRepositories(), name, prefix)
	case isNew && t.tx.mirror(name) != nil:
		return conflict(metav1.Noun_NOUN_MIRROR, "replication rule %s: already exists: delete it, or choose another name", name)
	case isNew:
		if err := t.tx.checkRoom(mirrorKind, name); err != nil {
			return err
		}
	}
	if strings.HasPrefix(t.tx.rights.Subject(), policy.KindForeign) {
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_MIRROR,
			"the permissions of a token server's token cannot be checked later: create the rule as a user or robot")
	}
	if p := t.tx.proxyOf(r.GetRepositories()); p != nil {
		return conflict(metav1.Noun_NOUN_MIRROR,
			"%s is the pull-through cache %s: replication cannot write to it or copy from it", r.GetRepositories(), p.GetRepositories())
	}
	if err := t.tx.mayUseRemote(r.GetRemote(), project); err != nil {
		return err
	}
	if !r.GetPull() && !strings.HasPrefix(r.GetRemote(), prefix) && !t.tx.rights.Allows(policy.Administer, policy.Everything) {
		// The remote's credentials can write wherever the cluster's own mirrors can.
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_MIRROR,
			"remote %s belongs to the cluster, so only an admin of ** can push with its credentials: create a remote %sNAME with your own",
			r.GetRemote(), prefix)
	}
	return nil
}

func (t mirrors) create(c *metav1.CreateMirror) (*metav1.Result, error) {
	if err := t.check(c.GetName(), c.GetRule(), true); err != nil {
		return nil, err
	}
	m := &metav1.Mirror{
		Name:     c.GetName(),
		Rule:     c.GetRule(),
		Paused:   c.GetPaused(),
		Created:  t.tx.stamp(),
		Maker:    webhooks(t).creator(),
		Revision: t.tx.index,
	}
	t.save(m)
	if m.GetRule().GetEvents() {
		t.tx.put(mirrorCursor(m.GetName()), &metav1.Cursor{Index: t.tx.index, N: t.tx.events})
	}
	t.tx.useRemote(m.GetRule().GetRemote(), "mirror "+m.GetName())
	t.emitEvent(metav1.Action_ACTION_CREATE_MIRROR, m, " "+MirrorRoute(m.GetRule()))
	return nil, nil
}

// MirrorRoute describes the source and destination of a mirror rule. The text is stored in events, so it must not change.
func MirrorRoute(r *metav1.MirrorRule) string {
	local, remote := r.GetRepositories(), r.GetRemote()+":"+r.GetRemoteRepositories()
	switch {
	case r.GetPull():
		return remote + " to " + local
	case r.GetDeletes():
		return local + " to " + remote + " with deletions"
	}
	return local + " to " + remote
}

func (t mirrors) save(m *metav1.Mirror) { t.tx.put(nameKey(nil, rangeMirror, m.GetName()), m) }

func (t mirrors) emitEvent(action metav1.Action, m *metav1.Mirror, more string) {
	t.tx.event(&metav1.Event{Action: action, Repository: m.GetRule().GetRepositories(), Subject: m.GetName() + more})
}

func (t mirrors) remove(c *metav1.RemoveMirror) (*metav1.Result, error) {
	m, err := t.tx.ownMirror(t.tx.rights, c.GetName())
	if err != nil {
		return nil, err
	}
	if err := t.tx.mayChangeMirror(m); err != nil {
		return nil, err
	}
	t.drop(m)
	return nil, nil
}

func (t mirrors) drop(m *metav1.Mirror) {
	t.clearFailures(m)
	mirrorUploads(t).trim(m.GetName(), 0)
	t.tx.del(mirrorCursor(m.GetName()))
	t.tx.del(nameKey(nil, rangeMirror, m.GetName()))
	t.tx.releaseRemote(m.GetRule().GetRemote(), "mirror "+m.GetName())
	t.emitEvent(metav1.Action_ACTION_REMOVE_MIRROR, m, "")
}

func (t mirrors) clearFailures(m *metav1.Mirror) {
	for _, s := range t.tx.mirrorFailures(m.GetName()) {
		t.tx.del(mirrorFailureKey(m.GetName(), s.GetTask()))
	}
	m.Setbacks, m.Revision = 0, t.tx.index
	if m.GetProgress() != nil {
		m.Progress.Owed = 0
	}
}

func (t mirrors) control(c *metav1.SteerMirror) (*metav1.Result, error) {
	m, err := t.tx.ownMirror(t.tx.rights, c.GetName())
	if err != nil {
		return nil, err
	}
	if err := t.tx.mayChangeMirror(m); err != nil && c.GetSteering() != metav1.Steering_STEERING_RUN {
		return nil, err
	}
	had := m.GetSetbacks()
	switch c.GetSteering() {
	case metav1.Steering_STEERING_RUN:
		if err := t.tx.access().checkMirrorRunnable(m); err != nil {
			return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_MIRROR, "replication rule %s: %v", m.GetName(), err)
		}
		m.Asked = t.tx.stamp()
		t.emitEvent(metav1.Action_ACTION_RUN_MIRROR, m, "")
	case metav1.Steering_STEERING_PAUSE:
		m.Paused = true
		t.emitEvent(metav1.Action_ACTION_STEER_MIRROR, m, " paused")
	case metav1.Steering_STEERING_RESUME:
		m.Paused = false
		t.emitEvent(metav1.Action_ACTION_STEER_MIRROR, m, " resumed")
	case metav1.Steering_STEERING_FORGET:
		t.clearFailures(m)
		t.emitEvent(metav1.Action_ACTION_STEER_MIRROR, m, " failures forgotten")
	default:
		return nil, badMirror("replication action: got %d, expected run, pause, resume or forget", c.GetSteering())
	}
	t.save(m)
	return countResult(int64(had-m.GetSetbacks()), false), nil
}

// advance records a mirror's progress. It moves the cursor atomically with the rows of completed and failed tasks, so
// that a leader change loses no task.
func (t mirrors) advance(c *metav1.AdvanceMirror) (*metav1.Result, error) {
	m := t.tx.mirror(c.GetName())
	if m == nil || m.GetRevision() != c.GetRevision() {
		return nil, conflict(metav1.Noun_NOUN_MIRROR, "replication rule %s: has changed since revision %d",
			clip(c.GetName()), c.GetRevision())
	}
	if err := checkLength("tasks", len(c.GetDone())+len(c.GetSetbacks())); err != nil {
		return nil, err
	}
	for _, task := range c.GetDone() {
		if key := mirrorFailureKey(m.GetName(), task); t.tx.has(key) {
			t.tx.del(key)
			m.Setbacks--
		}
	}
	m.Progress, m.Revision = cmp.Or(proto.CloneOf(c.GetProgress()), &metav1.MirrorProgress{}), t.tx.index
	for _, s := range c.GetSetbacks() {
		switch key := mirrorFailureKey(m.GetName(), s.GetTask()); {
		case t.tx.has(key):
			t.tx.put(key, s)
		case m.GetSetbacks() < MaxSetbacks:
			t.tx.put(key, s)
			m.Setbacks++
		case m.GetProgress().GetOwed() == 0:
			m.Progress.Owed = t.tx.wall + hour
		}
	}
	old := &metav1.Cursor{}
	to := c.GetCursor()
	if t.tx.read(mirrorCursor(m.GetName()), old) && to.GetIndex() < t.tx.index && positionOf(to).Compare(positionOf(old)) > 0 {
		t.tx.put(mirrorCursor(m.GetName()), to)
	}
	t.save(m)
	return nil, nil
}

// checkScope rejects a mirror's write outside its repositories, or after the mirror was deleted, paused or stopped.
func (t mirrors) checkScope(c *metav1.Command, repository string) error {
	name := t.tx.env.GetMirror()
	if name == "" || repository == "" {
		return nil
	}
	m := t.tx.mirror(name)
	patterns := []string{m.GetRule().GetRepositories()}
	if !m.GetRule().GetPull() || !policy.Covers(patterns, repository) ||
		!policy.Covers(patterns, cmp.Or(c.GetMountBlob().GetFrom(), repository)) {
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_MIRROR,
			"replication rule %s: was deleted, or does not apply to %s", clip(name), clip(repository))
	}
	return t.tx.access().checkMirrorRunnable(m)
}
