package kv

import (
	"cmp"
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// fatalMonitor wraps Pebble's file system and logger. It reports a failure to Options.Fatal before Pebble panics in a
// place where recovery is impossible: in a background goroutine, or during log rotation, where the panic unlocks an
// unlocked mutex.
type fatalMonitor struct {
	vfs.FS
	Logger
	dir   string
	fatal func(error)
	// running is false during Open and Close, which return log failures as errors.
	running atomic.Bool
}

// installMonitor adds m to p, whose defaults must already be set.
func installMonitor(m *fatalMonitor, p *pebble.Options) {
	m.FS, m.Logger = p.FS, p.Logger
	p.FS, p.Logger = m, m
	// A foreground read of a corrupt or missing table returns an error. Background work would retry forever, so there it
	// is fatal.
	p.EventListener.DataCorruption = func(pebble.DataCorruptionInfo) {}
	logError := p.EventListener.BackgroundError
	p.EventListener.BackgroundError = func(err error) {
		if damage := pebble.ExtractDataCorruptionInfo(err); damage != nil {
			m.fatal(&Error{Op: "read " + damage.Path, Err: damage.Details})
		}
		logError(err)
	}
}

// Fatalf implements Logger. If args contains an error, that error is reported as the cause, without Pebble's stack trace.
func (m *fatalMonitor) Fatalf(format string, args ...any) {
	cause := fmt.Errorf(format, args...)
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			cause = err
		}
	}
	m.fatal(&Error{Op: "work in " + m.dir, Err: cause})
	m.Logger.Fatalf(format, args...)
}

// Unwrap implements vfs.FS.
func (m *fatalMonitor) Unwrap() vfs.FS { return m.FS }

// Create implements vfs.FS.
func (m *fatalMonitor) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := m.FS.Create(name, c)
	return m.monitorIfLog(name, f, err)
}

// ReuseForWrite implements vfs.FS.
func (m *fatalMonitor) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := m.FS.ReuseForWrite(oldname, newname, c)
	return m.monitorIfLog(newname, f, err)
}

// monitorIfLog wraps a new file if it is a write-ahead log of this store. Copies of logs in checkpoints are not wrapped.
func (m *fatalMonitor) monitorIfLog(name string, f vfs.File, err error) (vfs.File, error) {
	switch {
	case filepath.Ext(name) != ".log" || filepath.Dir(name) != m.dir:
		return f, err
	case err != nil:
		return nil, m.checkLog(err)
	}
	return &monitoredLog{File: f, monitor: m}, nil
}

func (m *fatalMonitor) checkLog(err error) error {
	if err != nil && m.running.Load() {
		m.fatal(&Error{Op: "write its log", Err: err})
	}
	return err
}

// OpenDir implements vfs.FS.
func (m *fatalMonitor) OpenDir(name string) (vfs.File, error) {
	f, err := m.FS.OpenDir(name)
	if err != nil || filepath.Clean(name) != m.dir {
		return f, err
	}
	return &monitoredDir{File: f, monitor: m}, nil
}

// monitoredDir is the store's directory, which Pebble syncs for each new log and MANIFEST.
type monitoredDir struct {
	vfs.File
	monitor *fatalMonitor
}

func (d *monitoredDir) Sync() error {
	err := d.File.Sync()
	if err != nil {
		d.monitor.fatal(&Error{Op: "sync its folder", Err: err})
	}
	return err
}

// monitoredLog is a write-ahead log. Pebble uses it from one goroutine at a time.
type monitoredLog struct {
	vfs.File
	monitor *fatalMonitor
	// writeErr is the first write error. A later commit returns it, unless the log is closed first.
	writeErr error
}

func (l *monitoredLog) Write(p []byte) (int, error) {
	n, err := l.File.Write(p)
	l.writeErr = cmp.Or(l.writeErr, err)
	return n, err
}

func (l *monitoredLog) Stat() (vfs.FileInfo, error) {
	info, err := l.File.Stat()
	return info, l.monitor.checkLog(err)
}

func (l *monitoredLog) Sync() error     { return l.monitor.checkLog(l.File.Sync()) }
func (l *monitoredLog) SyncData() error { return l.monitor.checkLog(l.File.SyncData()) }
func (l *monitoredLog) Close() error    { return l.monitor.checkLog(cmp.Or(l.writeErr, l.File.Close())) }
