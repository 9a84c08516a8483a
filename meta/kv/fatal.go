package kv

import (
	"cmp"
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// vital stands between Pebble and its disk and logger, and tells Options.Fatal of a failure before Pebble panics over it where
// nothing can recover: in a goroutine of its own, or between two logs, where the panic unlocks a mutex that is not locked.
type vital struct {
	vfs.FS
	Logger
	dir   string
	fatal func(error)
	// running is false within Open and Close, which answer a failure of the log as an error.
	running atomic.Bool
}

// install puts v into options that have their defaults.
func (v *vital) install(p *pebble.Options) {
	v.FS, v.Logger = p.FS, p.Logger
	p.FS, p.Logger = v, v
	// A table that is damaged or missing is an error for a caller that reads it. Background work would meet it for ever.
	p.EventListener.DataCorruption = func(pebble.DataCorruptionInfo) {}
	complain := p.EventListener.BackgroundError
	p.EventListener.BackgroundError = func(err error) {
		if damage := pebble.ExtractDataCorruptionInfo(err); damage != nil {
			v.fatal(&Error{Op: "read " + damage.Path, Err: damage.Details})
		}
		complain(err)
	}
}

// Fatalf implements Logger. An error among args stays the cause, without the stack that Pebble would print of it.
func (v *vital) Fatalf(format string, args ...any) {
	cause := fmt.Errorf(format, args...)
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			cause = err
		}
	}
	v.fatal(&Error{Op: "work in " + v.dir, Err: cause})
	v.Logger.Fatalf(format, args...)
}

// Unwrap implements vfs.FS.
func (v *vital) Unwrap() vfs.FS { return v.FS }

// Create implements vfs.FS.
func (v *vital) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := v.FS.Create(name, c)
	return v.begun(name, f, err)
}

// ReuseForWrite implements vfs.FS.
func (v *vital) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := v.FS.ReuseForWrite(oldname, newname, c)
	return v.begun(newname, f, err)
}

// begun watches a new file if it is a log of this store. The copy of a log in a checkpoint is not.
func (v *vital) begun(name string, f vfs.File, err error) (vfs.File, error) {
	switch {
	case filepath.Ext(name) != ".log" || filepath.Dir(name) != v.dir:
		return f, err
	case err != nil:
		return nil, v.checkLog(err)
	}
	return &vitalLog{File: f, v: v}, nil
}

func (v *vital) checkLog(err error) error {
	if err != nil && v.running.Load() {
		v.fatal(&Error{Op: "write its log", Err: err})
	}
	return err
}

// OpenDir implements vfs.FS.
func (v *vital) OpenDir(name string) (vfs.File, error) {
	f, err := v.FS.OpenDir(name)
	if err != nil || filepath.Clean(name) != v.dir {
		return f, err
	}
	return &vitalDir{File: f, v: v}, nil
}

// vitalDir is the store's folder, which is synced for each new log and MANIFEST.
type vitalDir struct {
	vfs.File
	v *vital
}

func (d *vitalDir) Sync() error {
	err := d.File.Sync()
	if err != nil {
		d.v.fatal(&Error{Op: "sync its folder", Err: err})
	}
	return err
}

// vitalLog is a write-ahead log. Pebble uses it from one goroutine at a time.
type vitalLog struct {
	vfs.File
	v *vital
	// unwritten is why a write failed. That is the error of a later commit, unless the log is closed first.
	unwritten error
}

func (l *vitalLog) Write(p []byte) (int, error) {
	n, err := l.File.Write(p)
	l.unwritten = cmp.Or(l.unwritten, err)
	return n, err
}

func (l *vitalLog) Stat() (vfs.FileInfo, error) {
	info, err := l.File.Stat()
	return info, l.v.checkLog(err)
}

func (l *vitalLog) Sync() error     { return l.v.checkLog(l.File.Sync()) }
func (l *vitalLog) SyncData() error { return l.v.checkLog(l.File.SyncData()) }
func (l *vitalLog) Close() error    { return l.v.checkLog(cmp.Or(l.unwritten, l.File.Close())) }
