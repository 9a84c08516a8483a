package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cmd/config"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// isolatedPeer is a connection to a node that reports all its pings as failed.
type isolatedPeer struct{ grpc.ClientConnInterface }

func (p isolatedPeer) Invoke(ctx context.Context, method string, req, res any, opts ...grpc.CallOption) error {
	if list, ok := req.(*checkupv1.ListJobsRequest); ok && len(list.GetPing()) > 0 {
		res.(*checkupv1.ListJobsResponse).Unreachable = list.GetPing()
		return nil // A real call could time out, and would then report no broken link.
	}
	return p.ClientConnInterface.Invoke(ctx, method, req, res, opts...)
}

func TestMissingStoresAndBrokenLinksLowerTheTolerance(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	dir, addresses := socketDir(t), freeAddresses(t, 6)
	gossip, peers := addresses[:3], addresses[3:]
	must(t, config.WriteSecret(dir+"/secret"))
	must(t, os.Mkdir(dir+"/store", 0o700))
	var broken atomic.Bool
	var nodes []*registry
	for i, name := range []string{"a", "b", "c"} {
		mount := dir + "/" + name + "-mount"
		must(t, os.Symlink("store", mount))
		c := parseConfig(t, strings.NewReplacer("DIR/store", mount, "DIR", dir, "NAME", name).Replace(memberConfig), "REGISTRY_HTTP_DRAIN_DELAY=0s",
			"REGISTRY_CLUSTER_JOIN="+strings.Join(gossip, ","), "REGISTRY_CLUSTER_GOSSIP_ADDR="+gossip[i], "REGISTRY_CLUSTER_ADDR="+peers[i])
		r, err := open(t.Context(), c.Config, testProcess(), slog.New(slog.DiscardHandler))
		must(t, err)
		dial := r.status.jobs.Dial
		r.status.jobs.Dial = func(id string) (grpc.ClientConnInterface, error) {
			conn, err := dial(id)
			if broken.Load() {
				return isolatedPeer{conn}, err
			}
			return conn, err
		}
		stopped := make(chan error, 1)
		go func() { stopped <- r.run(t.Context()) }()
		t.Cleanup(func() { must(t, <-stopped) })
		nodes = append(nodes, r)
	}
	for _, r := range nodes {
		waitFor(t, "one node may fail", func() bool { return r.nodeStats().FailureTolerance == 1 })
	}
	must(t, errors.Join(os.Remove(dir+"/c-mount"), os.Symlink(t.TempDir(), dir+"/c-mount")))
	waitFor(t, "a node lacks the store", func() bool { return nodes[0].nodeStats().FailureTolerance == 0 })
	must(t, errors.Join(os.Remove(dir+"/c-mount"), os.Symlink("store", dir+"/c-mount")))
	waitFor(t, "the store is back", func() bool { return nodes[0].nodeStats().FailureTolerance == 1 })
	broken.Store(true)
	for _, r := range nodes {
		waitFor(t, "no node may fail", func() bool { return r.nodeStats().FailureTolerance == 0 })
	}
	for _, r := range nodes {
		var err error
		waitFor(t, "a leader decides on the leave", func() bool {
			err = r.node.PrepareLeave(t.Context(), false, nil)
			return !refusal.IsUnavailable(err)
		})
		if err == nil || !strings.Contains(err.Error(), "writes would stop") {
			t.Errorf("a leave returned %v", err)
		}
	}
}

func TestNodeThatReachesTooFewRegionalStoresLowersTheTolerance(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	dir, addresses, names := socketDir(t), freeAddresses(t, 6), []string{"a", "b", "c"}
	gossip, peers := addresses[:3], addresses[3:]
	must(t, config.WriteSecret(dir+"/secret"))
	var nodes []*registry
	for i, name := range names {
		text := strings.Replace(memberConfig, "DIR/store", "DIR/store-a", 1) + "regions:\n- name: a\n"
		for _, region := range names[1:] {
			mount := dir + "/" + name + "-mount-" + region
			must(t, errors.Join(os.MkdirAll(dir+"/store-"+region, 0o700), os.Symlink("store-"+region, mount)))
			text += fmt.Sprintf("- {name: %s, filesystem: {rootdirectory: %s, shared: true}}\n", region, mount)
		}
		c := parseConfig(t, strings.NewReplacer("DIR", dir, "NAME", name).Replace(text), "REGISTRY_HTTP_DRAIN_DELAY=0s", "REGISTRY_CLUSTER_REGION=a",
			"REGISTRY_CLUSTER_JOIN="+strings.Join(gossip, ","), "REGISTRY_CLUSTER_GOSSIP_ADDR="+gossip[i], "REGISTRY_CLUSTER_ADDR="+peers[i])
		r, err := open(t.Context(), c.Config, testProcess(), slog.New(slog.DiscardHandler))
		must(t, err)
		stopped := make(chan error, 1)
		go func() { stopped <- r.run(t.Context()) }()
		t.Cleanup(func() { must(t, <-stopped) })
		nodes = append(nodes, r)
	}
	r, services := nodes[0], new(admin.Config)
	r.configureStorageAdmin(services)
	waitFor(t, "one node may fail", func() bool { return r.nodeStats().FailureTolerance == 1 })
	for _, region := range names {
		waitFor(t, "region "+region+" is added", func() bool {
			command, err := services.Regions.PrepareRegion(t.Context(), region)
			if err == nil {
				_, err = r.node.Propose(t.Context(), command)
			}
			return err == nil
		})
	}
	waitFor(t, "pushes need two copies", func() bool {
		regions, err := r.storage.ReadRegions(t.Context())
		return err == nil && regions.GetTwoCopies() && r.nodeStats().FailureTolerance == 1
	})
	must(t, errors.Join(os.Remove(dir+"/c-mount-b"), os.Remove(dir+"/c-mount-c")))
	if r.status.storesHealthyAt.Swap(new(time.Now().Add(time.Hour))) == nil {
		t.Error("the healthy result was not cached")
	}
	waitFor(t, "the status tolerates no failure", func() bool {
		status, err := r.status.Status(t.Context())
		return err == nil && status.GetCluster().GetFailureTolerance() == 0
	})
	waitFor(t, "a scrape uses the cached result", func() bool { return r.nodeStats().FailureTolerance == 1 })
	waitFor(t, "no node may fail, which is not cached", func() bool {
		expired := new(time.Now().Add(-storesHealthyFor))
		r.status.storesHealthyAt.Store(expired)
		return r.nodeStats().FailureTolerance == 0 && r.status.storesHealthyAt.Load() == expired
	})
}
