package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// forming brings a new node into a cluster: into the one that is in sight, else into one that it forms with others.
type forming struct {
	id        string
	cfg       *Config
	log       *slog.Logger
	dir       *directory
	raft      *handle
	peers     *peers
	gossip    *gossip.Gossip
	advertise string
	entry     *ownEntry
	phase     *phase
}

const (
	// formEvery is how often a node without a cluster looks around.
	formEvery = 500 * time.Millisecond
	// askTimeout ends one question to another node.
	askTimeout = 2 * time.Second
)

// startOver is what an operator can do about a node that pledged and is gone: a pledge is for good.
const startOver = "; if that node has exited, see its log; if it will never return, stop all nodes that agreed to form a cluster with it, empty their " +
	"data directories (they hold no data yet) and start again"

// errRefused wraps what ends the node: waiting would not help, an operator must act.
var errRefused = errors.New("refused")

// run brings the node into a cluster, and then keeps its entry in the address book right.
//
//	no cluster ─► one in sight: Join ──────────────────────────────┐
//	          └─► none: pledge ─► founder: all pledged ─► mark ─► bootstrap ─► member ─► announce
func (f *forming) run(ctx context.Context) error {
	for f.dir.who().ClusterID == "" {
		if err := f.form(ctx); ctx.Err() != nil {
			return nil
		} else if errors.Is(err, errRefused) {
			return err
		} else if err != nil {
			f.waitingFor(ctx, err)
		}
		if !f.cfg.lookAgain(ctx, formEvery) {
			return nil
		}
	}
	f.phase.set("waiting for the first read index")
	f.entry.tellGossip()
	return f.entry.announce(ctx)
}

// waitingFor says once what a start waits for; loudly where it is the store, which no other node brings.
func (f *forming) waitingFor(ctx context.Context, err error) {
	what, level := err.Error(), slog.LevelInfo
	if errors.Is(err, errClaim) {
		level = slog.LevelWarn
	}
	if f.phase.now() != what {
		f.phase.set(what)
		f.log.Log(ctx, level, "not in a cluster yet", "reason", what)
	}
}

// form makes one attempt. An error says what it waits for.
func (f *forming) form(ctx context.Context) error {
	expect, err := f.cfg.expected(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	if as := f.dir.who().Founding; as != nil {
		return f.found(ctx, *as)
	}
	sights, err := f.lookAround(ctx)
	if err != nil {
		return err
	}
	joined, err := f.tryJoin(ctx, sights)
	if joined || err != nil {
		return err
	}
	return f.negotiate(ctx, expect, sights)
}

// lookAround asks every node in sight who it is.
func (f *forming) lookAround(ctx context.Context) (map[string]*clusterv1.DescribeResponse, error) {
	if f.gossip == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	sights, silent := map[string]*clusterv1.DescribeResponse{}, map[string]string{}
	peers := f.gossip.Peers()
	for _, p := range peers {
		asking.Go(func() {
			d, err := f.peers.describe(ctx, p.ID)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent[p.ID] = p.ClusterID
				f.log.Debug("a discovered node is not responding", "peer", p.ID, "address", p.NodeAddr, "error", err)
				return
			}
			sights[p.ID] = d
		})
	}
	asking.Wait()
	// A silent node may be of a cluster: forming another one beside it, or choosing
	// one, must wait. One that gossips of the cluster that is in sight anyway tells nothing new.
	for _, s := range sights {
		maps.DeleteFunc(silent, func(_, cluster string) bool { return cluster != "" && cluster == s.GetClusterId() })
	}
	if len(silent) > 0 {
		why := "it was discovered by gossip, but its node address does not respond"
		// Containers on several hosts often have one address, each in a network of its own.
		if slices.ContainsFunc(peers, func(p gossip.Peer) bool { _, is := silent[p.ID]; return is && p.NodeAddr == f.advertise }) {
			why = "it advertises " + f.advertise + ", the same address as this node: set cluster.advertise on each node to the address where the others reach it"
		}
		return nil, fmt.Errorf("waiting for %s to respond: %s", strings.Join(slices.Sorted(maps.Keys(silent)), ", "), why)
	}
	return sights, nil
}

// tryJoin joins the cluster in sight, if there is one: always before forming another.
func (f *forming) tryJoin(ctx context.Context, sights map[string]*clusterv1.DescribeResponse) (bool, error) {
	members := map[string][]string{}
	for id, s := range sights {
		if c := s.GetClusterId(); c != "" {
			members[c] = append(members[c], id)
		}
	}
	ids := slices.Sorted(maps.Keys(members))
	switch {
	case len(ids) == 0:
		return false, nil
	case f.cfg.ClusterID != "" && members[f.cfg.ClusterID] == nil:
		return false, fmt.Errorf("ClusterID is %s, but only %s was discovered: check cluster.id", f.cfg.ClusterID, strings.Join(ids, " and "))
	case f.cfg.ClusterID != "":
		return true, f.join(ctx, members[f.cfg.ClusterID])
	case len(ids) > 1: // an old one may live beside one that was restored from its backup
		return false, fmt.Errorf("discovered %d clusters, %s: set cluster.id to the cluster to join", len(ids), strings.Join(ids, " and "))
	}
	return true, f.join(ctx, members[ids[0]])
}

// join asks the members in turn, and the leader that they name.
func (f *forming) join(ctx context.Context, members []string) error {
	slices.Sort(members)
	err := error(errors.New("no member of the cluster responded"))
	for asked := 0; len(members) > 0 && asked < 2*maxExpect; asked++ {
		var answer *clusterv1.JoinResponse
		if answer, err = f.askToJoin(ctx, members[0]); err != nil {
			if refusal.Is(err) && !refusal.IsUnavailable(err) && meta.KindOf(err) != metav1.Kind_KIND_OUTCOME_UNKNOWN {
				return fmt.Errorf("join cluster: %w by node %s: %w", errRefused, members[0], err)
			}
			members = members[1:]
			continue
		}
		if answer.GetAdmitted() {
			return f.admitted(answer)
		}
		members = members[1:]
		if leader := answer.GetLeaderId(); leader != "" {
			members = append([]string{leader}, members...)
		}
		err = errors.New("the cluster has no leader; if this persists, bring a majority of its voters back")
	}
	return fmt.Errorf("join cluster: %w", err)
}

func (f *forming) askToJoin(ctx context.Context, id string) (*clusterv1.JoinResponse, error) {
	peer, err := f.peers.service(id)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*askTimeout)
	defer cancel()
	answer, err := peer.Join(ctx, &clusterv1.JoinRequest{Node: f.entry.row(), ClusterId: f.cfg.ClusterID, PrivateStore: f.cfg.PrivateStore})
	return answer, refusal.FromStatus(err)
}

// admitted makes membership durable; from here on the leader's calls are accepted.
func (f *forming) admitted(a *clusterv1.JoinResponse) error {
	seen := map[string]address{}
	for _, m := range a.GetNodes() {
		seen[m.GetId()] = address{Node: m.GetAddress(), Gossip: m.GetGossipAddress()}
	}
	if err := f.dir.remember(seen); err != nil {
		return err
	}
	_, err := f.dir.change(func(i *identity) bool {
		i.ClusterID, i.Incarnation = a.GetClusterId(), a.GetIncarnation()
		return true
	})
	if err == nil {
		f.log.Info("joined a cluster", "cluster", a.GetClusterId())
	}
	return err
}

// negotiate pledges, and as the founder of a set that agrees, founds.
func (f *forming) negotiate(ctx context.Context, expect int, sights map[string]*clusterv1.DescribeResponse) error {
	if f.cfg.ClusterID != "" { // a cluster formed here would have another id
		return fmt.Errorf("waiting for a node of cluster %s (cluster.id)", f.cfg.ClusterID)
	}
	seen := map[string]*pledge{}
	for id, s := range sights {
		seen[id] = pledgeOf(s.GetPledge())
	}
	who, err := f.dir.change(func(i *identity) bool {
		next := decide(f.id, expect, i.Pledge, seen)
		if i.Founding != nil || i.ClusterID != "" || next == nil || next.equal(i.Pledge) {
			return false
		}
		i.Pledge = next
		return true
	})
	switch {
	case err != nil:
		return err
	case who.Pledge == nil:
		return fmt.Errorf("waiting for %d nodes to form a cluster, %d discovered%s", expect, len(sights)+1, f.absent())
	case who.Pledge.Founder != f.id && sights[who.Pledge.Founder] == nil:
		return fmt.Errorf("waiting for node %s, which is unreachable, to bootstrap the cluster of %s%s",
			who.Pledge.Founder, strings.Join(who.Pledge.Members, ", "), startOver)
	case who.Pledge.Founder != f.id:
		return fmt.Errorf("waiting for node %s to bootstrap the cluster of %s", who.Pledge.Founder, strings.Join(who.Pledge.Members, ", "))
	case len(who.Pledge.Members) != expect:
		return fmt.Errorf("this node agreed to form a cluster of %d nodes, but cluster.expect is now %d: empty the data directory to start over", len(who.Pledge.Members), expect)
	}
	if err := f.gatherPledges(ctx, who.Pledge); err != nil {
		return err
	}
	who, err = f.dir.change(func(i *identity) bool {
		if i.Founding != nil || !i.Pledge.equal(who.Pledge) {
			return false
		}
		i.Founding = &founding{ClusterID: randomID(), Epoch: randomID()[:12]}
		return true
	})
	if err != nil || who.Founding == nil {
		return err
	}
	return f.found(ctx, *who.Founding)
}

// absent says who of the join list is missing, and why.
func (f *forming) absent() string {
	if f.gossip == nil {
		return ""
	}
	who := f.gossip.Absent()
	if len(who) == 0 {
		return ""
	}
	return ": " + strings.Join(who[:min(len(who), maxExpect)], "; ")
}

// gatherPledges asks every member for its durable word.
func (f *forming) gatherPledges(ctx context.Context, p *pledge) error {
	for _, id := range p.Members {
		if id == f.id {
			continue
		}
		peer, err := f.peers.service(id)
		if err != nil {
			return err
		}
		ask, cancel := context.WithTimeout(ctx, askTimeout)
		answer, err := peer.Pledge(ask, &clusterv1.PledgeRequest{Pledge: p.proto()})
		cancel()
		if err != nil {
			return fmt.Errorf("waiting for node %s to agree to form the cluster: %w%s", id, refusal.FromStatus(err), startOver)
		}
		if !answer.GetAgreed() {
			return fmt.Errorf("waiting for node %s to agree to the members %s; it has agreed to %q", id, strings.Join(p.Members, ", "), answer.GetPledge().GetMembers())
		}
	}
	return nil
}

// found claims the bucket and bootstraps Raft with this node as the only voter. Every step may be repeated.
func (f *forming) found(ctx context.Context, as founding) error {
	if err := f.claim(ctx, as); err != nil {
		return err
	}
	err := f.raft.now().BootstrapCluster(raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter, ID: raft.ServerID(f.id), Address: raft.ServerAddress(f.id),
	}}}).Error()
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) { // bootstrapped before a crash
		return fmt.Errorf("bootstrap: %w", err)
	}
	_, err = f.dir.change(func(i *identity) bool {
		i.ClusterID, i.Incarnation = as.ClusterID, 1
		return true
	})
	if err == nil {
		f.log.Info("bootstrapped a new cluster", "cluster", as.ClusterID, "epoch", as.Epoch)
	}
	return err
}

// claim takes the owner mark; a bucket of another cluster ends the node.
func (f *forming) claim(ctx context.Context, as founding) error {
	if f.cfg.Mark == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	owner, epoch, err := f.cfg.Mark.Owner(ctx)
	if err == nil && owner == "" {
		claimErr := f.cfg.Mark.Claim(ctx, as.ClusterID, as.Epoch)
		if claimErr == nil {
			return nil
		}
		if owner, epoch, err = f.cfg.Mark.Owner(ctx); err == nil && owner == "" {
			err = claimErr
		}
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", errClaim, err)
	case owner != as.ClusterID:
		return otherOwner(owner, epoch)
	}
	return nil
}

// errClaim begins what keeps a store from being claimed.
var errClaim = errors.New("claim the store for the new cluster")

// markTimeout ends one attempt to read and claim the owner mark.
const markTimeout = 30 * time.Second
