//go:build faults

package faults

import (
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// diskSetting is the delay or hang that is applied to each write.
type diskSetting struct {
	Delay duration `json:"delay,omitempty"`
	Hang  bool     `json:"hang,omitempty"`
}

// slowDisk delays writes, or blocks them until its setting changes.
type slowDisk struct {
	mu      sync.Mutex // guards the fields below
	setting diskSetting
	changed chan struct{}
}

func (d *slowDisk) set(s diskSetting) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.setting = s
	if d.changed != nil {
		close(d.changed)
		d.changed = nil
	}
}

func (d *slowDisk) get() diskSetting {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.setting
}

// write blocks according to the current setting. A hang lasts until the setting changes or the process exits.
func (d *slowDisk) write() {
	d.mu.Lock()
	if d.changed == nil {
		d.changed = make(chan struct{})
	}
	s, changed := d.setting, d.changed
	d.mu.Unlock()
	switch {
	case s.Hang:
		<-changed
	case s.Delay > 0:
		sleep(time.Duration(s.Delay), changed)
	}
}

func diskNames() map[string]int { return map[string]int{"log": logDisk, "state": stateDisk} }

func (f *Faults) setDisks(to map[string]diskSetting) error {
	names := diskNames()
	for name, s := range to {
		if _, known := names[name]; !known || s.Delay < 0 {
			return fmt.Errorf("disk %q with a delay of %v: must be log or state, with a delay of 0 or more", name, time.Duration(s.Delay))
		}
	}
	for name, i := range names {
		f.disks[i].set(to[name])
	}
	return nil
}

func (f *Faults) diskSettings() map[string]diskSetting {
	out := map[string]diskSetting{}
	for name, i := range diskNames() {
		out[name] = f.disks[i].get()
	}
	return out
}

// faultyLog injects faults into the Raft log.
type faultyLog struct {
	cluster.LogDisk
	f *Faults
}

func (f *Faults) logDisk(disk cluster.LogDisk) cluster.LogDisk { return faultyLog{disk, f} }

// write runs change between the point's before and after hooks, with the configured disk delay.
func (l faultyLog) write(point string, detail func() string, change func() error) error {
	return l.f.around(point, detail, func() error {
		l.f.disks[logDisk].write()
		return change()
	})
}

// around runs call between the points point.before and point.after. An injected error replaces the call's result.
func (f *Faults) around(point string, detail func() string, call func() error) error {
	if err := f.rules.at(point+".before", detail); err != nil {
		return err
	}
	err := call()
	if after := f.rules.at(point+".after", func() string { return fmt.Sprintf("%s error=%v", detail(), err) }); after != nil {
		return after
	}
	return err
}

func (l faultyLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l faultyLog) StoreLogs(entries []*raft.Log) error {
	return l.write("log.store", func() string { return describeLogs(entries) }, func() error { return l.LogDisk.StoreLogs(entries) })
}

func (l faultyLog) DeleteRange(low, high uint64) error {
	detail := func() string { return fmt.Sprintf("%d to %d", low, high) }
	return l.write("log.delete", detail, func() error { return l.LogDisk.DeleteRange(low, high) })
}

func (l faultyLog) Set(key, value []byte) error {
	return l.write("log.set", func() string { return fmt.Sprintf("%s=%s", key, value) }, func() error { return l.LogDisk.Set(key, value) })
}

func (l faultyLog) SetUint64(key []byte, value uint64) error {
	detail := func() string { return fmt.Sprintf("%s=%d", key, value) }
	return l.write("log.set", detail, func() error { return l.LogDisk.SetUint64(key, value) })
}

// stateDisk is the hook for a disk operation of the state. The caller calls done when the operation ends.
func (f *Faults) stateDisk(operation string) (done func()) {
	f.disks[stateDisk].write()
	if operation != "commit to the state" {
		return func() {}
	}
	nothing := func() string { return "" }
	_ = f.rules.at("state.commit.before", nothing) // injected errors are ignored here
	return func() { _ = f.rules.at("state.commit.after", nothing) }
}

// CacheDisk returns the hook that runs before each disk operation of the layer cache.
func (f *Faults) CacheDisk() func(verb string) error {
	if f == nil {
		return nil
	}
	return func(verb string) error { return f.rules.at("cache."+verb, func() string { return "" }) }
}

// faultyApplier injects faults between Raft and the state machine.
type faultyApplier struct {
	cluster.Applier
	f *Faults
}

func (f *Faults) applier(state cluster.Applier) cluster.Applier { return faultyApplier{state, f} }

func (a faultyApplier) Apply(entries []meta.LogEntry) (results [][]*metav1.Result, err error) {
	err = a.f.around("state.apply", func() string { return describeEntries(entries) }, func() error {
		results, err = a.Applier.Apply(entries)
		return err
	})
	return results, err
}

func (f *Faults) step(name string) error {
	return f.rules.at("node.step", func() string { return name })
}

// faultyStream injects faults into a state transfer between nodes.
type faultyStream struct {
	r     io.Reader
	f     *Faults
	point string
	bytes int64
}

func (f *Faults) stream(direction string, r io.Reader) io.Reader {
	return &faultyStream{r: r, f: f, point: "stream." + direction}
}

func (s *faultyStream) Read(into []byte) (int, error) {
	if err := s.f.rules.at(s.point, func() string { return fmt.Sprintf("bytes=%d", s.bytes) }); err != nil {
		return 0, err
	}
	n, err := s.r.Read(into)
	s.bytes += int64(n)
	return n, err
}
