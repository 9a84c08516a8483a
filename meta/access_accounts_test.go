package meta

import (
	"crypto/sha256"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// trusts returns a robot's ID token mapping from "sub=". In stories about external identities, "grants=" gives the
// permissions of a token server's token on a/x.

func (a args) trusts() []*metav1.Trust {
	if !a.flag("sub") {
		return nil
	}
	return []*metav1.Trust{{Issuer: "ci", Claims: []*metav1.Claim{{Name: "sub", Values: a.list("sub")}}}}
}

func (a args) account() *metav1.Account {
	return &metav1.Account{Source: a.str("source"), Id: a.str("id"), Groups: a.list("groups"), Absent: a.flag("absent")}
}

func noteAccountOf(c *metav1.Command, a args) {
	c.Kind = &metav1.Command_NoteAccount{NoteAccount: &metav1.NoteAccount{Subject: a.str("of"), Account: a.account(), Seen: uint64(a.num("seen"))}}
}

func forgetAccountOf(c *metav1.Command, a args) {
	c.Kind = &metav1.Command_ForgetAccount{ForgetAccount: &metav1.ForgetAccount{Subject: a.str("of"), Seen: uint64(a.num("seen"))}}
}

func tradeOf(c *metav1.Command, a args) {
	token, sum := sha256.Sum256([]byte(a.str("token"))), sha256.Sum256([]byte(a.str("secret")))
	a.secret("secret")
	v := a.s.state.View()
	defer v.Close()
	epoch := v.WallTime() - v.ClusterTime()
	trade := &metav1.TradeToken{
		TokenSha256: token[:], TokenExpires: epoch + a.dur("dies"), Subject: a.str("to"), Secret: &metav1.Secret{Sha256: sum[:], Expires: epoch + a.dur("expires")},
	}
	if a.flag("source") {
		trade.Account = a.account()
	}
	for _, t := range v.rules.Mapped("ci", map[string][]string{"sub": a.list("sub")}) {
		trade.Secret.Trust = t.ID
	}
	c.Kind = &metav1.Command_TradeToken{TradeToken: trade}
}

// externalAuthLog returns a log that upgrades from version 6 to 7 and logs in external identities.
func externalAuthLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=6
term n=1
robot name=ci sub=main
raise-version to=7
robot name=ci sub=main
rule name=r who=robot:ci,group:dev role=developer repos=a/**
trade token=t1 dies=5m to=robot:ci sub=main secret=j1 expires=1h
trade token=t1 dies=5m to=robot:ci sub=main secret=j2 expires=1h
put repo=a/x digest=@m tags=t as=robot:ci with=j1
put repo=a/x digest=@m tags=u as=foreign:ann grants=push
account of=user:ann source=ldap id=1 groups=dev
account of=user:ann source=ldap id=1 absent
account of=user:ann source=ldap id=2
tick by=2h
trade token=t2 dies=3h to=user:ben source=corp id=1 groups=dev secret=p expires=9h
put repo=a/x digest=@m tags=v as=user:ben with=p
forget-account of=user:ben
`)
}
