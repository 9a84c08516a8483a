package meta

import (
	"fmt"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// judge applies one command: it answers the result, or a refusal (*Error).
// Every rule is a method of the noun's file.
func (t *txn) judge(c *metav1.Command) (*metav1.Result, error) {
	if err := (accounts{&t.change}).permit(c); err != nil {
		return nil, err
	}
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
	}
	return nil, fmt.Errorf("kind of command %T: %w", c.GetKind(), ErrFormat)
}

func counted(rows int64, more bool) *metav1.Result {
	return &metav1.Result{Value: &metav1.Result_Count{Count: &metav1.CountResult{Rows: rows, More: more}}}
}
