package meta

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeRename       byte = 0xc3 // name old repository -> Rename
	rangeAlias        byte = 0xc4 // name old repository -> Alias
	rangeFormerNames  byte = 0xc5 // name repository -> FormerNames
	rangeInheritedTag byte = 0xc6 // name repository, name tag, name old repository -> InheritedTag
	rangeRenamedLife  byte = 0xc7 // name Life that the last rename of a repository began -> FormerLife with only created
	rangeVacatedName  byte = 0xcf // name repository -> Rename with only decided, and to unless the repository was deleted
)

// renameFeature declares the commands, key ranges and events of renames and aliases.
var renameFeature = feature{
	commands: []commandSpec{
		command(version11, mayRename, (*txn).startRename, ignoresFreeze),
		command(version11, nodesOnly, (*txn).continueRename, ignoresFreeze, checksQuota),
		command(version11, mayCancelRename, (*txn).cancelRename),
		command(version11, mayRemoveAlias, (*txn).removeAlias),
	},
	ranges: []keyRange{
		{rangeRename, "rename", restoreKeep}, // continues in a paused cluster too: it blocks pushes, and deletes only duplicates
		{rangeAlias, "alias", restoreKeep},
		{rangeFormerNames, "former names", restoreKeep},
		{rangeInheritedTag, "inherited tag", restoreKeep},
		{rangeRenamedLife, "renamed life", restoreKeep},
		{rangeVacatedName, "vacated name", restoreKeep},
	},
	actions: actionNames{
		metav1.Action_ACTION_START_RENAME:  "rename.start",
		metav1.Action_ACTION_CANCEL_RENAME: "rename.cancel",
		metav1.Action_ACTION_REMOVE_ALIAS:  "alias.remove",
	},
}

// A rename copies the rows of a repository to a hidden one, exchanges the two in one command, and deletes the rows of the one
// that is hidden then (META-23).
//
//	StartRename ──► copying ── the switch ───► cleaning ──► done
//	                   └────── CancelRename ─► undoing ───► undone

const (
	// renameStep is the number of rows in one step. All other writes wait for a step.
	renameStep = 300
	// renameWaitTimeout is how long a rename waits for the verification or scan of one tag.
	renameWaitTimeout = units.Hour
	// renameRecheckInterval is how long cleanup tasks are postponed during a rename.
	renameRecheckInterval = 60 * units.Second
	// renameKept is how long the outcome of a rename can be read.
	renameKept = 7 * units.Day
)

func mayRename(t accounts, c *metav1.StartRename) error {
	return cmp.Or(t.may(policy.Administer, c.GetFrom()), t.may(policy.Administer, c.GetRepository()))
}

func mayCancelRename(t accounts, c *metav1.CancelRename) error {
	if row := t.tx.rename(c.GetFrom()); row != nil && t.tx.rights.Allows(policy.Administer, row.GetTo()) {
		return nil
	}
	return t.may(policy.Administer, c.GetFrom())
}

func (r *rows) rename(from string) *metav1.Rename {
	row := &metav1.Rename{}
	if !r.read(nameKey(nil, rangeRename, from), row) {
		return nil
	}
	return row
}

// HiddenByRename reports whether a repository is the incomplete copy that a rename is writing or deleting. It has no counters.
func HiddenByRename(row *metav1.Repository) bool { return row.GetDeleting() && row.GetRenaming() != "" }

// IsRenaming reports whether err rejects a write that a rename has paused.
func IsRenaming(err error) bool {
	return KindOf(err) == metav1.Kind_KIND_FROZEN && NounOf(err) == metav1.Noun_NOUN_REPOSITORY
}

func renameEnded(row *metav1.Rename) bool {
	return row.GetState() == metav1.RenameState_RENAME_STATE_DONE || row.GetState() == metav1.RenameState_RENAME_STATE_UNDONE
}

// renamer applies one command to a rename.
type renamer struct {
	tx       *txn
	row      *metav1.Rename
	from, to string
}

func (t *txn) renamer(row *metav1.Rename) renamer {
	return renamer{t, row, row.GetFrom(), row.GetTo()}
}

func (r renamer) save() { r.tx.put(nameKey(nil, rangeRename, r.from), r.row) }

func (t *txn) startRename(c *metav1.StartRename) (*metav1.Result, error) {
	r := t.renamer(&metav1.Rename{
		From: c.GetFrom(), To: c.GetRepository(), State: metav1.RenameState_RENAME_STATE_COPYING, Started: t.stamp(),
	})
	// The limit of the actor's secret may be narrower than the rules.
	patterns := slices.Concat(t.rights.Patterns(policy.Administer), t.rights.Limit().GetRepositories())
	r.row.Authority = slices.DeleteFunc(patterns, func(p string) bool { return !t.rights.Allows(policy.Administer, p) })
	if err := cmp.Or(r.checkNames(), r.checkNotFrozen(), r.checkRulesKept()); err != nil {
		return nil, err
	}
	source := t.repository(r.from)
	if ProjectOf(r.from) != ProjectOf(r.to) {
		if err := (quotas{&t.contents}).standing(r.to).admit(0, source.GetTags()); err != nil {
			return nil, err
		}
	}
	source.Renaming, r.row.Total = r.from, source.GetManifests()+source.GetTags()
	t.put(nameKey(nil, rangeRepository, r.from), source)
	created := proto.CloneOf(source.GetCreated())
	created.Index = t.index // the Life must sort after those of deleted repositories with the new name
	t.addRepositoryRow(r.to, &metav1.Repository{Created: created, Kind: source.GetKind(), Deleting: true, Renaming: r.from})
	r.save()
	t.event(&metav1.Event{Action: metav1.Action_ACTION_START_RENAME, Repository: r.from, Subject: r.to})
	return nil, nil
}

// tracksRenames reports whether the cluster version ties aliases, revocations and inherited protections to the repository.
func (t *change) tracksRenames() bool { return t.system.GetVersion() >= version12 }

func (t *txn) continueRename(c *metav1.ContinueRename) (*metav1.Result, error) {
	limit, err := checkLimit(c.GetLimit())
	if err != nil {
		return nil, err
	}
	r := t.renamer(t.rename(c.GetFrom()))
	if r.row == nil || r.to != c.GetRepository() || renameEnded(r.row) {
		return countResult(0, false), nil // another leader was faster
	}
	switch r.row.GetState() {
	case metav1.RenameState_RENAME_STATE_COPYING:
		err = r.copyStep(limit)
	case metav1.RenameState_RENAME_STATE_CLEANING:
		err = r.deleteStep(r.from, limit, metav1.RenameState_RENAME_STATE_DONE)
	default:
		err = r.deleteStep(r.to, limit, metav1.RenameState_RENAME_STATE_UNDONE)
	}
	r.save()
	return countResult(1, !renameEnded(r.row) && r.row.GetWaitingFor() == ""), err
}

func (r renamer) copyStep(limit int) error {
	if err := r.checkNotFrozen(); err != nil {
		return err
	}
	admission := &renameAdmission{renamer: r}
	done, err := r.walk(r.from, r.copyStages(admission), limit)
	if err != nil {
		return err
	}
	if err := admission.await(); err != nil || !done || r.row.GetWaitingFor() != "" {
		return err
	}
	return r.switchNames()
}

// switchNames makes the complete copy visible, hides the source, and turns the old name into an alias.
func (r renamer) switchNames() error {
	if err := r.checkRulesKept(); err != nil { // rules may have been added since the start
		return err
	}
	t := r.tx
	source, target := t.repository(r.from), t.repository(r.to)
	t.count(r.from, counterDelta{-source.GetBytes(), -source.GetManifests(), -source.GetTags()})
	t.addActivity(r.from, 0, -source.GetPulls())
	hidden := &metav1.Repository{Created: source.GetCreated(), Kind: source.GetKind(), Deleting: true, Renaming: r.from}
	t.put(nameKey(nil, rangeRepository, r.from), hidden)
	t.put(nameKey(nil, rangeRepository, r.to), &metav1.Repository{Created: target.GetCreated(), Kind: target.GetKind(), Tagged: t.index})
	t.count(r.to, counterDelta{source.GetBytes(), source.GetManifests(), source.GetTags()})
	t.addActivity(r.to, source.GetLastPush(), source.GetPulls())
	t.noteRevocation(len(withoutReaders(readersOf(t.rules, r.from), readersOf(t.rules, r.to))) > 0)
	r.moveAliases()
	t.vacateName(r.from, r.to, t.wall)
	r.decide(metav1.RenameState_RENAME_STATE_CLEANING)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RENAME_REPOSITORY, Repository: r.to, Subject: r.from})
	return r.moveRevocations()
}

func (r renamer) decide(state metav1.RenameState) {
	r.row.State, r.row.Decided = state, r.tx.stamp()
	r.row.Next, r.row.WaitingFor, r.row.Until = nil, "", 0
}

// deleteStep deletes the next rows of the hidden repository. After the last one, the rename has the state final.
func (r renamer) deleteStep(hidden string, limit int, final metav1.RenameState) error {
	done, err := r.walk(hidden, r.deleteStages(hidden), limit)
	if done {
		r.tx.dropRepositoryRow(hidden)
		r.row.State, r.row.Until = final, r.tx.now()+renameKept
		r.tx.putEmpty(dueKey(r.row.GetUntil(), nameKey(nil, rangeRename, r.from)))
	}
	return err
}

// expireRename is the cleanup task for the row of an ended rename. A later rename may have replaced the row.
func (t *change) expireRename(from string) {
	if row := t.rename(from); renameEnded(row) && row.GetUntil() <= t.now() {
		t.del(nameKey(nil, rangeRename, from))
	}
}

func (t *txn) cancelRename(c *metav1.CancelRename) (*metav1.Result, error) {
	r := t.renamer(t.rename(c.GetFrom()))
	if r.row == nil || (c.GetStarted() != 0 && c.GetStarted() != r.row.GetStarted().GetIndex()) {
		return nil, unknown(metav1.Noun_NOUN_REPOSITORY, "repository %s: has no such rename", clip(c.GetFrom()))
	}
	if r.row.GetState() != metav1.RenameState_RENAME_STATE_COPYING {
		return nil, conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: its rename has already taken effect or was canceled", r.from)
	}
	if t.rights.Subject() == "" {
		r.row.Failure = c.GetFailure()
	}
	source := t.repository(r.from)
	source.Renaming = ""
	t.put(nameKey(nil, rangeRepository, r.from), source)
	r.decide(metav1.RenameState_RENAME_STATE_UNDOING)
	r.save()
	t.event(&metav1.Event{Action: metav1.Action_ACTION_CANCEL_RENAME, Repository: r.from, Subject: r.to})
	return nil, nil
}

// RenameStep returns the command that applies the next step of a rename. If it is rejected, the rename must be canceled.
func RenameStep(from, to string) *metav1.Command {
	step := &metav1.ContinueRename{From: from, Repository: to, Limit: renameStep}
	return &metav1.Command{Kind: &metav1.Command_ContinueRename{ContinueRename: step}}
}

// Rename returns the last rename from a name, until a week after its end. Otherwise it returns KIND_UNKNOWN.
func (v *View) Rename(from string) (*metav1.Rename, error) {
	row := v.rename(from)
	return lookupResult(v, row, row != nil, metav1.Noun_NOUN_REPOSITORY, "repository %s: is not being renamed", clip(from))
}

// Renames returns the first 1,000 renames that have steps left, sorted by old name.
func (v *View) Renames() ([]*metav1.Rename, error) {
	all, _, err := list(&v.rows, prefixKey(nil, rangeRename), nil, maxStep, func(rest, value []byte) (*metav1.Rename, bool) {
		row := &metav1.Rename{}
		return row, v.decode(rest, value, row) && !renameEnded(row)
	})
	return all, err
}
