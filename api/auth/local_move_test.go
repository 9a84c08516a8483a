package auth

import (
	"testing"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestRenamedLocalUserKeepsPasswordAndSecondFactor(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		seed, _ := c.enroll()
		move := func(from, to string) {
			m := &metav1.UserMove{Subject: "user:" + from, NewSubject: "user:" + to}
			c.must(one.PrepareLocalMove(one.t.Context(), m, c.user(from)))
			c.do("move_users {}", func(c *metav1.Command) { c.GetMoveUsers().Moves = []*metav1.UserMove{m} })
		}
		move("lea", "leah")
		two.wantPull(as("lea", firstPassword), "is wrong")
		two.wantPull(as("leah", firstPassword), "has a second factor")
		move("leah", "lea")
		time.Sleep(time.Minute)
		two.wantPull(two.cliLogin(firstPassword, codeAt(seed, 0)), "user:lea")
		one.expect(one.PrepareLocalMove(one.t.Context(), &metav1.UserMove{NewSubject: "user:ann"}, nil), "htpasswd file")
	})
}

func TestDisabledLocalLoginsRejectEveryCredential(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		link := c.link("create_user", "new")
		logins := []string{as("lea", firstPassword), one.bearer(as("lea", firstPassword)), one.cliLogin(firstPassword, "")}
		two.cfg.LocalDisabled = true
		for _, login := range logins {
			two.wantPull(login, "turned off")
		}
		two.expect(two.cliLogin(firstPassword, ""), "turned off")
		two.expect(two.redeem(link, secondPassword), "turned off")
		two.wantPull(as("lea", secondPassword), "is wrong")
		two.wantPull(as("ann", "ann"), "user:ann")
	})
}
