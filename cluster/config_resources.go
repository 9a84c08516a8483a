package cluster

import (
	"log/slog"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// Share limits a node's use of the process's memory and file descriptors. The zero value of a field selects its default,
// which assumes ample resources.
type Share struct {
	// Cache is the size of the state's block cache in bytes. Default 16 MiB. WriteBuffer is the size of a memtable, of
	// which up to two exist in addition to the cache. Default 8 MiB.
	Cache       int64
	WriteBuffer uint64
	// StateFiles limits the open files of the state, at least 74. Default 1000.
	StateFiles int
	// Accepted limits the incoming connections from other nodes. Each peer opens three, and briefly more. Default 512.
	Accepted int
}

// stateOptions returns the options for every state store that a node opens.
func stateOptions(cfg *Config, log *slog.Logger, watch *disk.Watch, fatal func(error)) kv.Options {
	share := cfg.Share
	watched := func(op string) func() {
		done := watch.Begin(op)
		end := cfg.StateDisk(op)
		return func() { end(); done() }
	}
	return kv.Options{
		Cache: share.Cache, Memtable: share.WriteBuffer, Files: share.StateFiles,
		Watch: watched, Memory: cfg.stateMemory, Logger: state.NewLogger(log), Fatal: fatal,
	}
}
