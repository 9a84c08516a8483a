package auth

import (
	"testing"
	"testing/synctest"
)

func TestAnOldCopyOfTheFileDoesNotReviveARemovedUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ann := newLedger(t), entry(t, "ann", "ann")
		token := as("ann", l.issue("user:ann", ""))
		primary := l.newNodeWithFile(t, "primary", file(t, ann)).run()
		primary.setFile(ann)
		primary.setFile("")
		d := l.newNodeWithFile(t, "standby", file(t, ann))
		d.expect(d.recordUsers(t.Context()), "nil")
		d.wantPull(token, "former user")
		d.wantPull(as("ann", "ann"), "former user")
		l.do("confirm_accounts {accounts {subject: 'user:ann' account {source: 'htpasswd'}}}")
		d.wantPull(as("ann", "ann"), "yes")
	})
}
