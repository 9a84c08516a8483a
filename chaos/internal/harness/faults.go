package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// FaultAPI controls fault injection in a node that is built with the tag faults. Package cmd/faults documents the points,
// the actions and the API. Faults end with the process, except those that its environment sets.
//
//	held, err := n.Faults.Pause(ctx, "store.finish.after", digest) // the next caller blocks there
//	err = held.WaitTriggered(ctx, 10*time.Second)                  // now one is blocked
//	status, err := held.Release(ctx)                               // and continues
type FaultAPI struct{ Addr string }

// faultAPITimeout limits one call, because the node may be paused or gone.
const faultAPITimeout = 3 * time.Second

// FaultRule says what happens when a node reaches a fault point.
type FaultRule struct {
	Point  string `json:"point"`
	Match  string `json:"match,omitempty"`
	Action string `json:"action"` // pause, sleep, fail, panic or exit
	For    string `json:"for,omitempty"`
	Error  string `json:"error,omitempty"`
	Value  string `json:"value,omitempty"` // the value to panic with
	Skip   int    `json:"skip,omitempty"`
	Times  int    `json:"times,omitempty"`
}

// FaultRuleStatus is a rule with its counters.
type FaultRuleStatus struct {
	ID int `json:"id"`
	FaultRule
	Hits  int    `json:"hits"`
	Acted int    `json:"acted"`
	Held  int    `json:"held"`
	At    string `json:"at"` // detail of the last hit on which the rule acted
}

// DiskFault is the effect of a faulty disk on each write.
type DiskFault struct {
	Delay string `json:"delay,omitempty"`
	Hang  bool   `json:"hang,omitempty"`
}

// ArmedRule is a rule that is installed on a node.
type ArmedRule struct {
	API *FaultAPI
	ID  int
}

// EnableFaults makes a node that has not started yet run the binary with fault injection. If set is not nil, it holds the
// faults that apply from the start.
func EnableFaults(t testing.TB, n *Node, set map[string]any) *FaultAPI {
	t.Helper()
	p := &FaultAPI{Addr: FreeAddr(t)}
	n.Binary = FaultsBinary(t)
	n.Env = append(n.Env, "PONTOON_FAULTS="+p.Addr)
	if set != nil {
		body, err := json.Marshal(set)
		if err != nil {
			t.Fatal(err)
		}
		n.Env = append(n.Env, "PONTOON_FAULTS_SET="+string(body))
	}
	return p
}

// Pause installs a rule that blocks every caller at the point until the rule is released. An empty match matches all.
func (p *FaultAPI) Pause(ctx context.Context, point, match string) (*ArmedRule, error) {
	return p.Arm(ctx, FaultRule{Point: point, Match: match, Action: "pause"})
}

// Arm installs a rule.
func (p *FaultAPI) Arm(ctx context.Context, r FaultRule) (*ArmedRule, error) {
	var made struct{ ID int }
	err := p.Call(ctx, http.MethodPost, "/rules", r, &made)
	return &ArmedRule{p, made.ID}, err
}

// SetRoutes makes the node dial each peer address in the table through the corresponding address. Other peers are dialed
// directly.
func (p *FaultAPI) SetRoutes(ctx context.Context, table map[string]string) error {
	return p.Call(ctx, http.MethodPut, "/dial", table, nil)
}

// SetClockOffset sets the node's wall clock ahead of the machine's by the offset.
func (p *FaultAPI) SetClockOffset(ctx context.Context, offset time.Duration) error {
	return p.Call(ctx, http.MethodPut, "/clock", map[string]string{"offset": offset.String()}, nil)
}

// SetFreeSpace overrides the free disk space that the node sees, in bytes. A negative value removes the override.
func (p *FaultAPI) SetFreeSpace(ctx context.Context, free int64) error {
	body := map[string]int64{}
	if free >= 0 {
		body["free"] = free
	}
	return p.Call(ctx, http.MethodPut, "/space", body, nil)
}

// SetDiskFaults sets the faults of the disks: "log" is the Raft log and "state" is Pebble. Disks that are not listed work
// normally.
func (p *FaultAPI) SetDiskFaults(ctx context.Context, faults map[string]DiskFault) error {
	return p.Call(ctx, http.MethodPut, "/disk", faults, nil)
}

// ExitAt installs a rule that makes the process exit at the point.
func (p *FaultAPI) ExitAt(ctx context.Context, point, match string) (*ArmedRule, error) {
	return p.Arm(ctx, FaultRule{Point: point, Match: match, Action: "exit"})
}

// Reset removes all faults.
func (p *FaultAPI) Reset(ctx context.Context) error {
	return errors.Join(p.Call(ctx, http.MethodDelete, "/rules", nil, nil), p.SetDiskFaults(ctx, map[string]DiskFault{}),
		p.SetFreeSpace(ctx, -1), p.SetClockOffset(ctx, 0))
}

// FaultStatus is a node's report of its active faults.
type FaultStatus struct {
	Dial   map[string]string    `json:"dial"`
	Clock  string               `json:"clock"`
	Space  *int64               `json:"space"`
	Disk   map[string]DiskFault `json:"disk"`
	Rules  []FaultRuleStatus    `json:"rules"`
	Points map[string]int       `json:"points"`
	Now    time.Time            `json:"now"`
}

// Status returns the node's active faults.
func (p *FaultAPI) Status(ctx context.Context) (s FaultStatus, err error) {
	err = p.Call(ctx, http.MethodGet, "/", nil, &s)
	return s, err
}

// Status returns the rule's current counters.
func (a *ArmedRule) Status(ctx context.Context) (s FaultRuleStatus, err error) {
	err = a.API.Call(ctx, http.MethodGet, fmt.Sprintf("/rules/%d", a.ID), nil, &s)
	return s, err
}

// WaitTriggered waits until the rule has acted at least once.
func (a *ArmedRule) WaitTriggered(ctx context.Context, within time.Duration) error {
	deadline := time.Now().Add(within)
	for {
		s, err := a.Status(ctx)
		if err == nil && s.Acted > 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return errors.Join(fmt.Errorf("no call reached %+v within %v", s, within), err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Release removes the rule, unblocks its callers, and returns its final counters.
func (a *ArmedRule) Release(ctx context.Context) (s FaultRuleStatus, err error) {
	err = a.API.Call(ctx, http.MethodDelete, fmt.Sprintf("/rules/%d", a.ID), nil, &s)
	return s, err
}

// Call sends a request to the control API, with JSON bodies in both directions.
func (p *FaultAPI) Call(ctx context.Context, method, path string, body, into any) error {
	ctx, cancel := context.WithTimeout(ctx, faultAPITimeout)
	defer cancel()
	var in io.Reader = http.NoBody
	if body != nil {
		encoded, err := json.Marshal(body)
		if err != nil {
			return err
		}
		in = bytes.NewReader(encoded)
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+p.Addr+path, in)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return fmt.Errorf("call the fault API: %w", err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(io.LimitReader(response.Body, 16<<20))
	switch {
	case err != nil:
		return fmt.Errorf("call the fault API: %w", err)
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s %s: responded with %d: %s", method, path, response.StatusCode, strings.TrimSpace(string(content)))
	case into == nil:
		return nil
	}
	return json.Unmarshal(content, into)
}

// WaitFaultExit waits until the node has exited at a fault point.
func WaitFaultExit(n *Node) error {
	err := n.Proc.WaitExit(3 * time.Minute)
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == 86 {
		return nil
	}
	return errors.Join(fmt.Errorf("%s did not end at its point, with code 86", n.Name), err)
}

// NewFaultCluster starts three nodes with fault injection and a Raft log of 1 MiB, with extra as additional top-level
// YAML. It returns the control API of each node.
func NewFaultCluster(t testing.TB, store Store, extra string) (*Cluster, map[*Node]*FaultAPI) {
	t.Helper()
	faults := map[*Node]*FaultAPI{}
	d := NewCluster(t, store, Options{NoAccessLog: true, DrainDelay: "0s", ClusterYAML: []string{"log:", "  size: 1MiB"}, ExtraYAML: extra,
		BeforeStart: func(d *Cluster) {
			for _, n := range d.Nodes {
				faults[n] = EnableFaults(t, n, nil)
			}
		}})
	return d, faults
}
