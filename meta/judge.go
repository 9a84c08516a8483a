package meta

import (
	"cmp"
	"fmt"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// judge applies one command: it answers the result, or a refusal (*Error).
func (t *txn) judge(c *metav1.Command) (*metav1.Result, error) {
	if err := cmp.Or(accounts{&t.change}.permit(c), mirrors{&t.change}.fence(c)); err != nil {
		return nil, err
	}
	if needed := NeededVersion(c); needed >= versionOfHistory && t.system.GetVersion() < needed {
		return nil, needsVersion(needed, t.system)
	}
	if err := cmp.Or(t.unmixed(c), t.withheld(c), t.thawed(c)); err != nil {
		return nil, err
	}
	t.errand = errand{cause: t.causeOf(c)}
	result, err := t.dispatch(c)
	if err != nil || !t.remembers() {
		return result, err
	}
	// A mount adds to what is used where a manifest has been waiting for the blob.
	return result, t.settle(cmp.Or(c.GetPutManifest().GetRepository(), c.GetRestoreContent().GetRepository(), c.GetMountBlob().GetRepository(),
		c.GetPromoteContent().GetRepository(), c.GetAdoptContent().GetRepository(), c.GetFollowTag().GetRepository()))
}

// causeOf says how the values end that a command removes.
func (t *change) causeOf(c *metav1.Command) *metav1.Cause {
	switch c.GetKind().(type) {
	case *metav1.Command_DeleteTag, *metav1.Command_DeleteManifest, *metav1.Command_AdoptContent:
		forEver := c.GetDeleteTag().GetForEver() || c.GetDeleteManifest().GetForEver()
		return &metav1.Cause{Ending: metav1.Ending_ENDING_DELETED, ForEver: forEver && t.remembers()}
	case *metav1.Command_DeleteRepository:
		return &metav1.Cause{Ending: metav1.Ending_ENDING_WITH_REPOSITORY}
	case *metav1.Command_DeleteUntagged:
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

// dispatch finds the command's rule, which is a method in the file of its noun.
func (t *txn) dispatch(c *metav1.Command) (*metav1.Result, error) {
	switch k := c.GetKind().(type) {
	case *metav1.Command_InitCluster:
		return cluster{&t.change}.initCluster(k.InitCluster)
	case *metav1.Command_OpenTerm:
		return cluster{&t.change}.openTerm(k.OpenTerm)
	case *metav1.Command_RegisterOrigin:
		return origins{&t.change}.registerOrigin(k.RegisterOrigin)
	case *metav1.Command_PutNode:
		return cluster{&t.change}.putNode(k.PutNode)
	}
	if err := t.ready(); err != nil {
		return nil, err
	}
	switch k := c.GetKind().(type) {
	case *metav1.Command_RemoveNode:
		return cluster{&t.change}.removeNode(k.RemoveNode)

	case *metav1.Command_OpenUpload:
		return uploads{&t.contents}.openUpload(k.OpenUpload)
	case *metav1.Command_TakeUpload:
		return uploads{&t.contents}.takeUpload(k.TakeUpload)
	case *metav1.Command_SaveUpload:
		return uploads{&t.contents}.saveUpload(k.SaveUpload)
	case *metav1.Command_CommitUpload:
		return uploads{&t.contents}.commitUpload(k.CommitUpload)
	case *metav1.Command_CancelUpload:
		return uploads{&t.contents}.cancelUpload(k.CancelUpload)
	case *metav1.Command_ExpireUploads:
		return uploads{&t.contents}.expireUploads(k.ExpireUploads)

	case *metav1.Command_AdoptStore:
		return adoptions{&t.contents}.adoptStore(k.AdoptStore)
	case *metav1.Command_AdoptContent:
		return t.adoptContent(k.AdoptContent)
	case *metav1.Command_RegainBlobs:
		return t.regainBlobs(k.RegainBlobs)
	case *metav1.Command_NoteVerified:
		return adoptions{&t.contents}.noteVerified(k.NoteVerified)
	case *metav1.Command_DecideStore:
		return adoptions{&t.contents}.decideStore(k.DecideStore)
	case *metav1.Command_OpenCopies:
		return adoptions{&t.contents}.openCopies(k.OpenCopies)
	case *metav1.Command_CommitCopies:
		return adoptions{&t.contents}.commitCopies(k.CommitCopies)

	case *metav1.Command_MountBlob:
		return t.mountBlob(k.MountBlob)
	case *metav1.Command_ConfirmContent:
		return t.confirmContent(k.ConfirmContent)
	case *metav1.Command_DeleteBlob:
		return t.deleteBlob(k.DeleteBlob)
	case *metav1.Command_MarkLost:
		return t.markLost(k.MarkLost)

	case *metav1.Command_PutManifest:
		return t.putManifest(k.PutManifest)
	case *metav1.Command_DeleteManifest:
		return t.deleteManifest(k.DeleteManifest)
	case *metav1.Command_DeleteTag:
		return t.deleteTag(k.DeleteTag)
	case *metav1.Command_DeleteRepository:
		return t.deleteRepository(k.DeleteRepository)
	case *metav1.Command_AddPulls:
		return t.addPulls(k.AddPulls)
	case *metav1.Command_MeasureDay:
		return days{&t.change}.measure(k.MeasureDay)

	case *metav1.Command_AcquireLock:
		return locks{&t.change}.acquireLock(k.AcquireLock)
	case *metav1.Command_RenewLock:
		return locks{&t.change}.renewLock(k.RenewLock)
	case *metav1.Command_ReleaseLock:
		return locks{&t.change}.releaseLock(k.ReleaseLock)
	case *metav1.Command_ExpireLocks:
		return locks{&t.change}.expireLocks(k.ExpireLocks)

	case *metav1.Command_TrimEvents:
		return t.trimEvents(k.TrimEvents)
	case *metav1.Command_MoveCursor:
		return t.moveCursor(k.MoveCursor)
	case *metav1.Command_KeepAudit:
		return t.keepAudit(k.KeepAudit)

	case *metav1.Command_CreateWebhook:
		return webhooks{&t.change}.create(k.CreateWebhook)
	case *metav1.Command_RemoveWebhook:
		return webhooks{&t.change}.remove(k.RemoveWebhook)
	case *metav1.Command_ResendNotices:
		return webhooks{&t.change}.resend(k.ResendNotices)
	case *metav1.Command_ResumeWebhooks:
		return t.resume()
	case *metav1.Command_AdvanceWebhooks:
		return webhooks{&t.change}.advance(k.AdvanceWebhooks)

	case *metav1.Command_CreateMirror:
		return mirrors{&t.change}.create(k.CreateMirror)
	case *metav1.Command_RemoveMirror:
		return mirrors{&t.change}.remove(k.RemoveMirror)
	case *metav1.Command_SteerMirror:
		return mirrors{&t.change}.steer(k.SteerMirror)
	case *metav1.Command_AdvanceMirror:
		return mirrors{&t.change}.advance(k.AdvanceMirror)

	case *metav1.Command_PutRemote:
		return remotes{&t.change}.put(k.PutRemote)
	case *metav1.Command_RemoveRemote:
		return remotes{&t.change}.remove(k.RemoveRemote)
	case *metav1.Command_ResealRemote:
		return remotes{&t.change}.reseal(k.ResealRemote)
	case *metav1.Command_SetProxy:
		return proxies{&t.change}.set(k.SetProxy)
	case *metav1.Command_RemoveProxy:
		return proxies{&t.change}.remove(k.RemoveProxy)
	case *metav1.Command_FollowTag:
		return t.followUpstream(k.FollowTag)
	case *metav1.Command_EvictImage:
		return t.evictImage(k.EvictImage)

	case *metav1.Command_SetVerdictPolicy:
		return t.setVerdictPolicy(k.SetVerdictPolicy)
	case *metav1.Command_PutVerdict:
		return t.putVerdict(k.PutVerdict)
	case *metav1.Command_WantExaminations:
		return t.wantExaminations(k.WantExaminations)
	case *metav1.Command_SetRevocation:
		return t.setRevocation(k.SetRevocation)
	case *metav1.Command_SetScanners:
		return reports{&t.change}.setScanners(k.SetScanners)
	case *metav1.Command_PutReport:
		return reports{&t.change}.putReport(k.PutReport)
	case *metav1.Command_SetExemption:
		return t.setExemption(k.SetExemption)

	case *metav1.Command_PutAcme:
		return t.putAcme(k.PutAcme)
	case *metav1.Command_RenewCertificate:
		return t.renewCertificate()

	case *metav1.Command_RaiseVersion:
		return cluster{&t.change}.raiseVersion(k.RaiseVersion)
	case *metav1.Command_RaiseIncarnation:
		return cluster{&t.change}.raiseIncarnation(k.RaiseIncarnation)

	case *metav1.Command_RequestCycle:
		return cycles{&t.contents}.requestCycle(k.RequestCycle)
	case *metav1.Command_BeginCycle:
		return cycles{&t.contents}.beginCycle(k.BeginCycle)
	case *metav1.Command_AdvanceCycle:
		return cycles{&t.contents}.advanceCycle(k.AdvanceCycle)
	case *metav1.Command_CondemnBlobs:
		return cycles{&t.contents}.condemnBlobs(k.CondemnBlobs)
	case *metav1.Command_DeleteUntagged:
		return t.deleteUntagged(k.DeleteUntagged)
	case *metav1.Command_ForgetKeys:
		return cycles{&t.contents}.forgetKeys(k.ForgetKeys)

	case *metav1.Command_LinkManifests:
		return cycles{&t.contents}.linkManifests(k.LinkManifests)

	case *metav1.Command_OpenBackup:
		return backups{&t.change}.openBackup(k.OpenBackup)
	case *metav1.Command_CompleteBackup:
		return backups{&t.change}.completeBackup(k.CompleteBackup)
	case *metav1.Command_RetireBackup:
		return backups{&t.change}.retireBackup(k.RetireBackup)
	case *metav1.Command_ForgetBackup:
		return backups{&t.change}.forgetBackup(k.ForgetBackup)

	case *metav1.Command_ApplyPolicy:
		return accounts{&t.change}.applyPolicy(k.ApplyPolicy)
	case *metav1.Command_IssueSecret:
		return accounts{&t.change}.issueSecret(k.IssueSecret)
	case *metav1.Command_RevokeSecret:
		return accounts{&t.change}.revokeSecret(k.RevokeSecret)
	case *metav1.Command_DisableSubject:
		return accounts{&t.change}.disableSubject(k.DisableSubject)
	case *metav1.Command_NotePassword:
		return accounts{&t.change}.notePassword(k.NotePassword)
	case *metav1.Command_NoteUses:
		return accounts{&t.change}.noteUses(k.NoteUses)
	case *metav1.Command_NoteAccount:
		return accounts{&t.change}.noteAccount(k.NoteAccount)
	case *metav1.Command_ForgetAccount:
		return accounts{&t.change}.forgetAccount(k.ForgetAccount)
	case *metav1.Command_TradeToken:
		return accounts{&t.change}.tradeToken(k.TradeToken)
	case *metav1.Command_SwapFailedBinds:
		return accounts{&t.change}.swapFailedBinds(k.SwapFailedBinds)
	case *metav1.Command_OpenSession:
		return sessions{&t.change}.open(k.OpenSession)
	case *metav1.Command_EndSession:
		return sessions{&t.change}.end(k.EndSession)
	case *metav1.Command_RestoreContent:
		return t.restoreContent(k.RestoreContent)
	case *metav1.Command_RestoreRepository:
		return t.restoreRepository(k.RestoreRepository)
	case *metav1.Command_PromoteContent:
		return t.promoteContent(k.PromoteContent)
	case *metav1.Command_SetFreeze:
		return t.setFreeze(k.SetFreeze)
	case *metav1.Command_EmptyTrash:
		return t.trash().emptyTrash(k.EmptyTrash)
	case *metav1.Command_Tidy:
		return t.tidy(k.Tidy)
	case *metav1.Command_SetRetention:
		return runs{t}.setRetention(k.SetRetention)
	case *metav1.Command_BeginRun:
		return runs{t}.beginRun(k.BeginRun)
	case *metav1.Command_ExpireTags:
		return runs{t}.expireTags(k.ExpireTags)
	case *metav1.Command_EndRun:
		return runs{t}.endRun(k.EndRun)
	case *metav1.Command_SetQuota:
		return quotas{&t.contents}.setQuota(k.SetQuota)
	case *metav1.Command_SetPin:
		return t.setPin(k.SetPin)
	}
	return nil, fmt.Errorf("kind of command %T: %w", c.GetKind(), ErrFormat)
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
