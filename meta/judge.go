package meta

import (
	"cmp"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// judge applies one command: it answers the result, or a refusal (*Error).
func (t *txn) judge(c *metav1.Command) (*metav1.Result, error) {
	cmd := lookupCommand(c)
	changed := cmd.repositoryIf(changesRepository)
	if err := cmp.Or(accounts{&t.change}.permit(cmd), mirrors{&t.change}.fence(c, changed)); err != nil {
		return nil, err
	}
	if cmd.version >= versionOfHistory && t.system.GetVersion() < cmd.version {
		return nil, needsVersion(cmd.version, t.system)
	}
	var unmixed error
	if !cmd.has(allowedInProxy) {
		unmixed = t.unmixed(c, changed)
	}
	if err := cmp.Or(unmixed, t.withheld(c), t.thawed(c, changed)); err != nil {
		return nil, err
	}
	t.errand = errand{cause: t.causeOf(cmd)}
	if !cmd.has(beforeInit) {
		if err := t.ready(); err != nil {
			return nil, err
		}
	}
	result, err := cmd.apply(t, cmd.body)
	if err != nil || !t.remembers() {
		return result, err
	}
	return result, t.settle(cmd.repositoryIf(checksQuota))
}

// causeOf returns the cause that history records for the tags and manifests that cmd removes, or nil.
func (t *change) causeOf(cmd boundCommand) *metav1.Cause {
	switch {
	case cmd.has(endsAsDeleted):
		deletion, ok := cmd.body.(interface{ GetForEver() bool })
		return &metav1.Cause{Ending: metav1.Ending_ENDING_DELETED, ForEver: ok && deletion.GetForEver() && t.remembers()}
	case cmd.has(endsWithRepository):
		return &metav1.Cause{Ending: metav1.Ending_ENDING_WITH_REPOSITORY}
	case cmd.has(endsAsCollected):
		return &metav1.Cause{Ending: metav1.Ending_ENDING_COLLECTED}
	}
	return nil
}

// settle ends a command that was accepted: the gates of the tags that it moved, its chores, the meters, and the quota of the
// repository that it pushes to, if any.
func (t *txn) settle(pushed string) (err error) {
	if err := t.passGates(); err != nil {
		return err
	}
	t.doChores()
	before, q := &rows{src: stored{t.buf.base}}, quotas{&t.contents}
	if q.meterWrites(before); pushed != "" {
		err = q.judge(before, pushed)
	}
	t.fail(before.err)
	return err
}

func counted(rows int64, more bool) *metav1.Result {
	return &metav1.Result{Value: &metav1.Result_Count{Count: &metav1.CountResult{Rows: rows, More: more}}}
}

// Try answers the result that a command would have as the next of the log, and changes nothing. With several, each sees those
// before it, and the first refusal is the answer; quotas are then right only if none of them removes.
func (v *View) Try(commands ...*metav1.Command) (result *metav1.Result, err error) {
	_, result, err = v.try(commands)
	return result, err
}

// try also answers what holds the writes.
func (v *View) try(commands []*metav1.Command) (t *txn, result *metav1.Result, err error) {
	t = &txn{}
	t.buf = overlay{base: v.snap, writes: map[string]write{}}
	t.src, t.index, t.clock, t.wall, t.system, t.rules = &t.buf, v.index+1, v.ClusterTime(), v.WallTime(), v.system, v.rules
	t.verdicts = v.verdicts
	for i := 0; i < len(commands) && err == nil; i++ {
		t.env = commands[i].GetEnvelope()
		result, err = t.judge(commands[i])
	}
	return t, result, cmp.Or(t.err, err)
}
