package meta

import (
	"bytes"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// sharedRow is the row that all commands of an ObjectStep edit. It is read by the first command and stored after the last, because
// both take time for each of its entries. All commands are authorized by the state before the step.
type sharedRow struct {
	key []byte
	// One of these is set once a command has changed the row.
	project    *metav1.Project
	exemptions *metav1.Exemptions
}

// sharedRowOf returns nil unless there are several commands, and all of them edit the same row.
func (t *txn) sharedRowOf(commands []*metav1.Command) *sharedRow {
	if len(commands) < 2 || t.system.GetVersion() < version12 {
		return nil
	}
	key := editedKey(commands[0])
	if key == nil || slices.ContainsFunc(commands, func(c *metav1.Command) bool { return !bytes.Equal(editedKey(c), key) }) {
		return nil
	}
	return &sharedRow{key: key}
}

// editedKey returns the key of the row that a command edits, or nil if the command does not support sharedRow.
func editedKey(c *metav1.Command) []byte {
	switch robot, protection := c.GetSetProjectRobot(), c.GetSetProjectProtection(); {
	case c.GetSetExemption() != nil:
		return exemptionKey(nil, c.GetSetExemption().GetExemption().GetRepositories())
	case robot != nil && robot.GetEdit() != metav1.EntryEdit_ENTRY_EDIT_DELETE:
		return nameKey(nil, rangeProject, robot.GetProject())
	case protection != nil && protection.GetEdit() != metav1.EntryEdit_ENTRY_EDIT_DELETE:
		return nameKey(nil, rangeProject, protection.GetProject())
	}
	return nil
}

func (t *txn) storeSharedRow() error {
	row := t.shared
	t.shared = nil
	switch {
	case row == nil:
	case row.project != nil:
		return t.saveProject(row.project)
	case row.exemptions != nil:
		t.putExemptions(row.key, row.exemptions)
	}
	return nil
}
