package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
)

// arrival is how a newcomer settles in its cluster.
type arrival struct {
	id      string
	cfg     *Config
	log     *slog.Logger
	dir     *directory
	raft    *handle
	roster  *roster
	leaders *ledger.Leaders
	health  *health
	fresh   *freshness
	phase   *phase

	// began is when the first look was. What follows belongs to watch.
	began time.Time
	// under is the leader, its term and the configuration that the last look was made under, since when.
	under string
	since time.Time
}

const (
	// arrivalEvery is how often a newcomer looks whether the votes are where they belong.
	arrivalEvery = 100 * time.Millisecond
	// arrivalSpare is how much longer than the leader needs a newcomer waits for a change of votes that it expects.
	arrivalSpare = time.Minute
	// arrivalMost bounds what it grants a dead voter (Config.DeadReplace): beyond it, the one that stands by for it does so for good.
	arrivalMost = 5 * time.Minute
	// formingFor is for how long a newcomer counts on those that pledged to form the cluster with it and have not joined yet.
	formingFor = 30 * time.Second
)

// seen is a member as a newcomer sees it.
type seen struct {
	id, name string
	// voter is the configuration's that was committed last.
	voter, leader bool
	// answers: it answers this node, hears the leader, and keeps up.
	answers bool
	// coming: it has pledged to form the cluster, and is no member yet.
	coming bool
}

// watch keeps a newcomer unready until the votes are where they belong: until then the next node that is lost, such as
// the next one of those that are replaced in turn, may be one too many.
//
//	joined ─► state proven fresh ─► votes, or stands by, and no vote is left to a node whose place is taken ─► settled, for good
//
// All of it follows from what every node knows, so it holds under a leader of an earlier release too. That a node has settled
// is durable: from then on its readiness says nothing about the others, and it starts again whoever is down.
func (a *arrival) watch(ctx context.Context) error {
	for {
		if who := a.dir.who(); who.ClusterID != "" && !who.Newcomer {
			return nil
		}
		if err := a.look(ctx); err != nil {
			return err
		}
		if !a.cfg.lookAgain(ctx, arrivalEvery) {
			return nil
		}
	}
}

// look lets the newcomer settle, or says what it waits for.
func (a *arrival) look(ctx context.Context) error {
	leader, _ := a.leaders.Now()
	if age, ever := a.fresh.age(); !ever || age > readyAge || leader == "" || !a.dir.who().Newcomer {
		return nil // who hears nobody cannot tell
	}
	why := a.waits(ctx)
	if ctx.Err() != nil {
		return nil
	}
	if why != "" {
		if a.phase.now() != why {
			a.phase.set(why)
			a.log.Info("not ready yet", "reason", why)
		}
		return nil
	}
	_, err := a.dir.change(func(i *identity) bool { i.Newcomer = false; return true })
	return err
}

// waits says what the newcomer waits for; "" once it has settled.
func (a *arrival) waits(ctx context.Context) string {
	now := time.Now()
	if a.began.IsZero() {
		a.began = now
	}
	members, index := a.sights(ctx)
	leader, _ := a.leaders.Now()
	if under := fmt.Sprint(leader, a.raft.now().CurrentTerm(), index); under != a.under {
		a.under, a.since = under, now
	}
	if now.Sub(a.began) > a.cfg.brisk(formingFor) {
		members = slices.DeleteFunc(members, func(m seen) bool { return m.coming })
	}
	why := unsettled(members, a.id, a.cfg.Voters)
	// A leader that had all this time has decided: by another cluster.voters, say, or because it hears from who is silent here.
	if patience := min(a.cfg.DeadReplace, arrivalMost) + a.cfg.brisk(arrivalSpare); why != "" && now.Sub(a.since) > patience {
		a.log.Warn("reporting ready although the leader did not change the voters in time; check that cluster.voters is the same on all nodes",
			"waited", now.Sub(a.since).Round(time.Second), "for", why)
		return ""
	}
	return why
}

// sights are the members of the last committed configuration, and its index.
func (a *arrival) sights(ctx context.Context) ([]seen, uint64) {
	config, index := a.roster.agreed()
	leader, _ := a.leaders.Now()
	around := map[string]Member{}
	for _, m := range a.health.members(ctx, leader) {
		around[m.GetId()] = m
	}
	var all []seen
	for _, s := range config.Servers {
		id := string(s.ID)
		m := around[id]
		all = append(all, seen{id: id, name: m.GetName(), voter: s.Suffrage == raft.Voter, leader: id == leader, answers: m.follows() && m.Lag <= caughtUp})
	}
	if p := a.dir.who().Pledge; p != nil {
		for _, id := range p.Members {
			if !slices.ContainsFunc(all, func(m seen) bool { return m.id == id }) {
				all = append(all, seen{id: id, answers: true, coming: true})
			}
		}
	}
	return all, index
}

// unsettled says what the leader is yet to change in the votes of these members, in the order in which they joined, as far as
// it matters to self, a newcomer: "" once everybody who is to vote does, and nobody who is gone. It asks the leader's own rule.
func unsettled(members []seen, self string, most int) string {
	at := slices.IndexFunc(members, func(m seen) bool { return m.id == self })
	if at < 0 || members[at].coming {
		return "joined; waiting for the member list"
	}
	members = slices.Clone(members)
	members[at].answers = true // whatever it heard last: it is the one that asks
	var all []candidate
	for i, m := range members {
		all = append(all, candidate{id: m.id, voter: m.voter, leader: m.leader, healthy: m.answers, ready: m.answers, dead: !m.answers,
			gone: !m.answers && heir(members, i) != "", since: time.Unix(int64(i), 0)})
	}
	promote, demote := chooseVoters(all, most)
	// Those that live lose a vote only for the sake of an odd number, or of a lower cluster.voters: that costs no tolerance.
	demote = slices.DeleteFunc(demote, func(id string) bool {
		return slices.ContainsFunc(members, func(m seen) bool { return m.id == id && m.answers })
	})
	silent := ""
	if len(demote) > 0 {
		silent = " Unreachable: " + named(members, demote) + "."
	}
	switch {
	case slices.Contains(promote, self) && silent != "":
		return "joined; waiting to become a voter: this node takes the vote of an unreachable node after that node is declared dead (cluster.dead.replace) or replaced." + silent
	case slices.Contains(promote, self):
		return "joined; waiting to become a voter: the leader promotes this node after it has kept up with the log for a few seconds"
	case len(promote) > 0:
		return "joined; waiting for other nodes to become voters: " + named(members, promote) + "." + silent
	case silent != "":
		return "joined; waiting for an unreachable voter to be demoted: one more failure could stop the cluster." + silent
	}
	return ""
}

// heir answers the member that has taken the place of the one at i: it has its name, and joined later (pilot.superseded).
func heir(members []seen, i int) string {
	for _, m := range members[i+1:] {
		if members[i].name != "" && m.name == members[i].name && m.answers {
			return m.id
		}
	}
	return ""
}

// named lists members for people.
func named(members []seen, ids []string) string {
	var all []string
	for _, m := range members {
		if slices.Contains(ids, m.id) {
			all = append(all, strings.TrimSpace(m.id+" "+m.name))
		}
	}
	return strings.Join(all, ", ")
}
