package meta

import (
	"cmp"
	"maps"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// execute authorizes, checks and applies one command. It returns the result, or an *Error that rejects the command.
func (t *txn) execute(c *metav1.Command) (*metav1.Result, error) {
	rules := t.rules
	result, err := t.executeCommand(c)
	if err == nil && t.rules != rules && t.tracksRenames() && t.changedProtections(rules) {
		t.followProtections(rules)
	}
	if err == nil && t.system.GetVersion() >= version10 {
		t.dropStaleSources()
	}
	return result, err
}

// executeCommand is the part of execute that is repeated for each command within ChangeObjects.
func (t *txn) executeCommand(c *metav1.Command) (*metav1.Result, error) {
	cmd := lookupCommand(c)
	changed := cmd.repositoryIf(changesRepository)
	if err := cmp.Or(accounts{&t.change}.authorize(cmd), mirrors{&t.change}.checkScope(c, changed)); err != nil {
		return nil, err
	}
	if cmd.version >= version6 && t.system.GetVersion() < cmd.version {
		return nil, needsVersion(cmd.version, t.system)
	}
	var proxyErr error
	if !cmd.has(allowedInProxy) {
		proxyErr = t.checkProxyOrPush(c, changed)
	}
	if err := cmp.Or(proxyErr, t.checkProxyAllows(c), t.checkNotFrozen(c, changed)); err != nil {
		return nil, err
	}
	t.commandState = commandState{cause: t.causeOf(cmd)}
	if !cmd.has(beforeInit) {
		if err := t.checkInitialized(); err != nil {
			return nil, err
		}
	}
	result, err := cmd.apply(t, cmd.body)
	if err != nil || !t.hasHistory() {
		return result, err
	}
	return result, t.finish(cmd.repositoryIf(checksQuota))
}

// causeOf returns the cause that history records for the tags and manifests that cmd removes, or nil.
func (t *change) causeOf(cmd boundCommand) *metav1.Cause {
	switch {
	case cmd.has(endsAsDeleted):
		deletion, ok := cmd.body.(interface{ GetForEver() bool })
		return &metav1.Cause{Ending: metav1.Ending_ENDING_DELETED, ForEver: ok && deletion.GetForEver() && t.hasHistory()}
	case cmd.has(endsWithRepository):
		return &metav1.Cause{Ending: metav1.Ending_ENDING_WITH_REPOSITORY}
	case cmd.has(endsAsCollected):
		return &metav1.Cause{Ending: metav1.Ending_ENDING_COLLECTED}
	}
	return nil
}

// finish completes a command that its handler accepted. It checks the admission rules for moved tags, runs cleanup tasks,
// updates the usage meters and, if pushed is not empty, checks the quota of that repository.
func (t *txn) finish(pushed string) (err error) {
	if err := t.checkAdmission(); err != nil {
		return err
	}
	reports{&t.change}.announceAdded()
	t.runCleanup()
	before, q := &rows{src: kvSource{t.buf.base}, decoder: t.decoder}, quotas{&t.contents}
	q.meterWrites(before)
	if pushed != "" {
		err = q.enforce(before, pushed)
	}
	t.fail(before.err)
	return err
}

func countResult(rows int64, more bool) *metav1.Result {
	return &metav1.Result{Value: &metav1.Result_Count{Count: &metav1.CountResult{Rows: rows, More: more}}}
}

// Try returns the result that the commands would have if they were next in the log, without changing the state. Each
// command sees the effects of the earlier ones, and the first rejection is returned. With several commands, quota checks
// are accurate only if none of them deletes anything. The two-copy rule is not checked, because a proposal waits for the copies.
func (v *View) Try(commands ...*metav1.Command) (result *metav1.Result, err error) {
	_, result, err = v.try(commands)
	return result, err
}

// try is like Try, and also returns the transaction that holds the writes.
func (v *View) try(commands []*metav1.Command) (t *txn, result *metav1.Result, err error) {
	t = &txn{}
	t.dryRun, t.merging = true, v.merging
	t.buf = writeBuffer{base: v.snap, writes: map[string]write{}}
	if draft, ok := v.src.(*writeBuffer); ok && draft.earlier != nil {
		t.buf.earlier, t.buf.room = draft.earlier, maps.Clone(draft.earlier.room)
	}
	t.src, t.index, t.clock, t.wall, t.system, t.rules = &t.buf, v.index+1, v.ClusterTime(), v.WallTime(), v.system, v.rules
	t.verdicts, t.decoder.Version = v.verdicts, v.system.GetVersion()
	for i := 0; i < len(commands) && err == nil; i++ {
		if err := CheckOptions(commands[i], t.system.GetVersion()); err != nil {
			return t, nil, err
		}
		t.env = commands[i].GetEnvelope()
		result, err = t.execute(commands[i])
	}
	return t, result, cmp.Or(t.err, err)
}
