package meta

import (
	"cmp"
	"crypto/sha256"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeBackup byte = 0x25 // name id -> Backup

// backupFeature declares the commands, key ranges and events of backups.
var backupFeature = feature{
	commands: []commandSpec{
		command(version3, adminOfAll, withChange(backups.openBackup)),
		command(version3, adminOfAll, withChange(backups.completeBackup)),
		command(version3, adminOfAll, withChange(backups.retireBackup)),
		command(version3, adminOfAll, withChange(backups.forgetBackup)),
	},
	ranges: []keyRange{{rangeBackup, "backup", restoreDrop}},
	actions: actionNames{
		metav1.Action_ACTION_OPEN_BACKUP:     "snapshot.begin",
		metav1.Action_ACTION_COMPLETE_BACKUP: "snapshot.complete",
		metav1.Action_ACTION_RETIRE_BACKUP:   "snapshot.retire",
	},
}

// The states of a backup:
//
//	(none) ── open ──► open ── complete ──► complete ── retire ──► retired ── forget ──► (none)
//	                    └──────────────────── retire ─────────────────▲
//
// A backup protects storage keys from deletion (GC-6). An open backup protects every key that was marked for deletion at
// or after the index at which it was opened; its view is taken later, so it references no key that was marked earlier. A
// complete backup protects the keys marked at or after the index of its view. A retired backup protects nothing, and only
// then are its own objects deleted.

// maxBackups limits the number of backups, because each sweep reads all of them.
const maxBackups = 10_000

// backups implements the commands for backups.
type backups struct{ tx *change }

func (r *rows) backup(id string) *metav1.Backup {
	row := &metav1.Backup{}
	if !r.read(nameKey(r.key[:0], rangeBackup, id), row) {
		return nil
	}
	return row
}

func (r *rows) backups() ([]BackupItem, error) {
	all, _, err := list(r, prefixKey(nil, rangeBackup), nil, maxBackups, func(rest, value []byte) (BackupItem, bool) {
		it := BackupItem{Backup: &metav1.Backup{}}
		it.ID, _ = cutName(rest)
		return it, r.decode(rest, value, it.Backup)
	})
	return all, err
}

// oldestRestorable returns the backup that protects the oldest index, and that index. It returns nil if no backup
// protects anything.
func (r *rows) oldestRestorable() (oldest *BackupItem, index uint64) {
	all, _ := r.backups()
	for _, b := range all {
		var i uint64
		switch b.GetState() {
		case metav1.BackupState_BACKUP_STATE_OPEN:
			i = b.GetOpened().GetIndex()
		case metav1.BackupState_BACKUP_STATE_COMPLETE:
			i = b.GetIndex()
		default:
			continue
		}
		if oldest == nil || i < index {
			oldest, index = &b, i
		}
	}
	return oldest, index
}

// openBackup registers a backup before its view is taken, so that garbage collection keeps what it references (GC-6).
func (t backups) openBackup(c *metav1.OpenBackup) (*metav1.Result, error) {
	if !isUploadID(c.GetId()) {
		return nil, invalid(metav1.Noun_NOUN_BACKUP,
			"backup id: got %q, expected %d lowercase hexadecimal digits", clip(c.GetId()), idLength)
	}
	if err := checkName(metav1.Noun_NOUN_BACKUP, "backup location", c.GetPlace()); err != nil {
		return nil, err
	}
	if t.tx.backup(c.GetId()) != nil {
		return nil, conflict(metav1.Noun_NOUN_BACKUP, "backup %s: the id was used before", c.GetId())
	}
	if all, _ := t.tx.backups(); len(all) >= maxBackups {
		return nil, tooLarge(metav1.Noun_NOUN_BACKUP, "backups: %d exist, and at most %d are kept; delete some first", len(all), maxBackups)
	}
	t.putBackup(c.GetId(), &metav1.Backup{
		State: metav1.BackupState_BACKUP_STATE_OPEN, Opened: t.tx.stamp(), Place: c.GetPlace(), Hold: c.GetHold(),
	}, metav1.Action_ACTION_OPEN_BACKUP)
	return nil, nil
}

// completeBackup records that a backup was written and read back.
func (t backups) completeBackup(c *metav1.CompleteBackup) (*metav1.Result, error) {
	row, err := t.backupOf(c.GetId())
	if err != nil {
		return nil, err
	}
	if row.GetState() != metav1.BackupState_BACKUP_STATE_OPEN {
		return nil, conflict(metav1.Noun_NOUN_BACKUP, "backup %s: is no longer open", c.GetId())
	}
	if i := c.GetIndex(); i < row.GetOpened().GetIndex() || i > t.tx.index {
		return nil, invalid(metav1.Noun_NOUN_BACKUP, "backup %s: got a view of index %d, expected one from %d, where it was opened, to %d",
			c.GetId(), i, row.GetOpened().GetIndex(), t.tx.index)
	}
	if n := len(c.GetName()); n == 0 || n > maxKey {
		return nil, invalid(metav1.Noun_NOUN_BACKUP, "backup %s: name: got %d bytes, expected 1 to %d", c.GetId(), n, maxKey)
	}
	if n := len(c.GetSha256()); n != sha256.Size || c.GetSize() < 0 {
		return nil, invalid(metav1.Noun_NOUN_BACKUP, "backup %s: got a sum of %d bytes and size %d, expected %d and at least 0",
			c.GetId(), n, c.GetSize(), sha256.Size)
	}
	row.State, row.Completed = metav1.BackupState_BACKUP_STATE_COMPLETE, t.tx.stamp()
	row.Index, row.Term, row.ClusterTime, row.WallTime = c.GetIndex(), c.GetTerm(), c.GetClusterTime(), c.GetWallTime()
	row.Name, row.Size, row.Sha256 = c.GetName(), c.GetSize(), c.GetSha256()
	t.putBackup(c.GetId(), row, metav1.Action_ACTION_COMPLETE_BACKUP)
	return nil, nil
}

// retireBackup marks a backup as no longer restorable. From then on it protects no storage key (GC-6).
func (t backups) retireBackup(c *metav1.RetireBackup) (*metav1.Result, error) {
	row, err := t.backupOf(c.GetId())
	if err != nil {
		return nil, err
	}
	if row.GetState() == metav1.BackupState_BACKUP_STATE_RETIRED {
		return nil, nil
	}
	if row.GetHold() && !c.GetRelease() {
		return nil, Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_BACKUP,
			"backup %s: is on hold; `pontoon backup delete %[1]s` deletes it anyway", c.GetId())
	}
	row.State, row.Retired = metav1.BackupState_BACKUP_STATE_RETIRED, t.tx.stamp()
	t.putBackup(c.GetId(), row, metav1.Action_ACTION_RETIRE_BACKUP)
	return nil, nil
}

// forgetBackup deletes the row of a retired backup whose objects have been deleted.
func (t backups) forgetBackup(c *metav1.ForgetBackup) (*metav1.Result, error) {
	row, err := t.backupOf(c.GetId())
	if err != nil {
		return nil, err
	}
	if row.GetState() != metav1.BackupState_BACKUP_STATE_RETIRED {
		return nil, conflict(metav1.Noun_NOUN_BACKUP, "backup %s: has not expired", c.GetId())
	}
	t.tx.del(nameKey(nil, rangeBackup, c.GetId()))
	return nil, nil
}

func (t backups) backupOf(id string) (*metav1.Backup, error) {
	if !isUploadID(id) {
		return nil, noBackup(id)
	}
	row := t.tx.backup(id)
	if row == nil {
		return nil, noBackup(id)
	}
	return row, nil
}

func noBackup(id string) *Error {
	return unknown(metav1.Noun_NOUN_BACKUP, "backup %s: not found", clip(id))
}

func (t backups) putBackup(id string, row *metav1.Backup, action metav1.Action) {
	t.tx.put(nameKey(nil, rangeBackup, id), row)
	t.tx.event(&metav1.Event{Action: action, Subject: id})
}

// BackupItem is a backup with its ID.
type BackupItem struct {
	ID string
	*metav1.Backup
}

// Backup returns a backup, or KIND_UNKNOWN.
func (v *View) Backup(id string) (*metav1.Backup, error) {
	row := v.backup(id)
	if v.err == nil && row == nil {
		return nil, noBackup(id)
	}
	return row, v.err
}

// Backups lists all backups in the order in which they were opened.
func (v *View) Backups() ([]BackupItem, error) {
	all, err := v.backups()
	slices.SortFunc(all, func(a, b BackupItem) int {
		return cmp.Or(cmp.Compare(a.GetOpened().GetIndex(), b.GetOpened().GetIndex()), cmp.Compare(a.ID, b.ID))
	})
	return all, err
}

// LacksBackup reports whether a backup of this incarnation, with the given index and wall time, is known to be from another
// history. The index alone does not show that, because a reverted cluster reaches it again.
func (v *View) LacksBackup(index uint64, wall int64) (bool, error) {
	var first, last, opened int64 // the wall times of events up to index
	v.scan(prefixKey(nil, rangeEvent), nil, func(key, value []byte) bool {
		var e metav1.Event
		if at, _ := cutPosition(key[1:]); at > index || !v.decode(key, value, &e) {
			return false
		}
		first, last = cmp.Or(first, e.GetWallTime()), e.GetWallTime()
		if e.GetAction() == metav1.Action_ACTION_OPEN_BACKUP {
			opened = last
		}
		return true
	})
	neverOpened := first != 0 && max(first, opened) < wall-hour // The view of a backup is taken right after it is opened.
	return index > v.Index() || last > wall || neverOpened, v.err
}

// OldestRestorable returns the oldest index that a backup protects. Only keys that were marked for deletion before that
// index may be deleted (GC-6). found is false if no backup protects anything.
func (v *View) OldestRestorable() (index uint64, found bool, err error) {
	oldest, index := v.oldestRestorable()
	return index, oldest != nil, v.err
}
