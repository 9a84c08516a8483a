package agents

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// rollout is one simultaneous pull by all hosts.
type rollout struct {
	site  *site
	pulls []*pull // in the order of site.agents
	group sync.WaitGroup
	began time.Time
	cpu   cpuSample
}

// pull is the pull of one host. Only Received may be read before rollout.wait has returned.
type pull struct {
	harness.Runtime
	agent *harness.Agent
	// firstByte is when the layer began to arrive, and took is when the pull ended. Both count from the start of the rollout.
	firstByte, took time.Duration
	err             error
}

// startRollout starts the pulls. The clients run in the test process, with their sockets in the hosts' namespaces.
func (s *site) startRollout(useAgents bool) *rollout {
	r := &rollout{site: s, cpu: s.sampleCPU(), began: time.Now()}
	timeout := time.Minute + time.Duration(len(s.agents))*s.lowerBound() // the time that a single node would need
	for _, a := range s.agents {
		p := &pull{agent: a, Runtime: harness.Runtime{Registry: s.registry, Account: s.kubelet, TLS: s.tls, Dial: a.Dial}}
		if useAgents {
			p.Agent = a.Header()
		}
		r.pulls = append(r.pulls, p)
		r.group.Go(func() {
			ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
			defer cancel()
			p.err = p.Pull(ctx, repo, tag)
			p.firstByte, p.took = max(0, p.FirstByte.Sub(r.began)), time.Since(r.began)
		})
	}
	s.t.Cleanup(r.group.Wait)
	return r
}

// wait waits for all pulls, fails the test for each that has failed, and logs the CPU use. It returns the pulls in the order in
// which they ended.
func (r *rollout) wait() []*pull {
	r.group.Wait()
	t, now, cores := r.site.t, r.site.sampleCPU(), runtime.NumCPU()
	percent := func(d time.Duration) float64 {
		return 100 * d.Seconds() / time.Since(r.began).Seconds() / float64(cores)
	}
	t.Logf("CPU use in percent of %d cores: %.0f on the whole machine, %.0f by agents, %.0f by nodes, %.0f by clients",
		cores, percent(now.machine-r.cpu.machine), percent(now.agents-r.cpu.agents), percent(now.nodes-r.cpu.nodes), percent(now.clients-r.cpu.clients))
	for _, p := range r.pulls {
		if p.err != nil {
			t.Errorf("the pull of %s failed after %v: %v", p.agent.Name, p.took, p.err)
		}
	}
	return slices.SortedFunc(slices.Values(r.pulls), func(a, b *pull) int { return cmp.Compare(a.took, b.took) })
}

// logHosts logs a row for each pull. Bytes are in copies of the layer.
func (s *site) logHosts(pulls []*pull) {
	var table strings.Builder
	fmt.Fprintf(&table, "\n%-8s %10s %7s %9s %7s %5s %10s %8s %12s %15s\n",
		"host", "first byte", "end", "fallbacks", "resumes", "depth", "from nodes", "to peers", "peers failed", "tracker failed")
	for _, p := range pulls {
		fmt.Fprintf(&table, "%-8s %9.1fs %6.1fs %9d %7d ", p.agent.Name, p.firstByte.Seconds(), p.took.Seconds(), p.Fallbacks, p.Resumes)
		if p.agent.Proc.Exited() {
			table.WriteString("killed\n")
			continue
		}
		status, size := p.agent.MustStatus(), float64(s.layer.Size)
		fmt.Fprintf(&table, "%5d %10.2f %8.2f %12d %15d\n",
			status.Depth, float64(status.BytesFromRegistry)/size, float64(status.BytesToPeers)/size, status.PeerFailures, status.TrackerFailures)
	}
	s.t.Log(table.String())
}

// cpuSample holds the CPU time used so far.
type cpuSample struct{ machine, agents, nodes, clients time.Duration }

func (s *site) sampleCPU() (c cpuSample) {
	stat, err := os.ReadFile("/proc/stat")
	harness.Must(s.t, err)
	var user, nice, system, idle, iowait, irq, softirq int64
	_, err = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq)
	harness.Must(s.t, err)
	c.machine = time.Duration(user+nice+system+irq+softirq) * 10 * time.Millisecond
	var own syscall.Rusage
	harness.Must(s.t, syscall.Getrusage(syscall.RUSAGE_SELF, &own))
	c.clients = time.Duration(own.Utime.Nano() + own.Stime.Nano())
	for _, a := range s.agents {
		c.agents += cpuTime(a.Proc)
	}
	for _, n := range s.cluster.Nodes {
		c.nodes += cpuTime(n.Proc)
	}
	return c
}

func cpuTime(p *harness.Process) time.Duration {
	if p.Exited() {
		return p.Cmd.ProcessState.UserTime() + p.Cmd.ProcessState.SystemTime()
	}
	ran, _, _ := p.Usage() // fails only if the process has just exited, which fails the test
	return ran
}
