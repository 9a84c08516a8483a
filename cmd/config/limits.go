package config

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cluster"
)

// defaultMaxConnections is the default of http.maxconnections.
const defaultMaxConnections = 8192

// Limits records how the configuration was adjusted to the resource limits of the process.
type Limits struct {
	// Given holds the resource limits at startup.
	Given Given
	// share is the budget of package cluster.
	share cluster.Share
	// windows is the budget for HTTP/2 flow control windows, in bytes. Zero selects the default.
	windows int64
	// requests is the memory budget for requests, in bytes. Zero selects the default.
	requests int64
	// belowMinimum describes a limit that is below the minimum for a node, or is nil.
	belowMinimum error
	// fewFiles is non-nil if there are too few file descriptors for http.maxconnections.
	fewFiles error
}

// Fit returns a copy of c with settings lowered to the resource limits g, logs each change, and tunes Go's garbage
// collector. The original is unchanged, because a reload compares it with the file. If a limit is below the minimum, Fit
// fails for a new node; a node with existing state continues and shows the problem in its status. Call release at
// shutdown.
func (c Config) Fit(g Given, getenv func(string) string, log *slog.Logger) (fitted *Config, release func(), err error) {
	b := newBudget(g, &c)
	c.Limits = Limits{
		Given: g, share: b.node, windows: b.windows, requests: b.requests,
		belowMinimum: checkMinimums(g, &c), fewFiles: checkFileLimit(g, &c),
	}
	if limitErr := c.Limits.belowMinimum; limitErr != nil {
		if err := cluster.HasState(c.Cluster.DataDir); err == nil {
			return nil, nil, fmt.Errorf("start a new node: %w", limitErr)
		}
		log.Warn("resource limits are below the minimum; starting anyway because this node already has data", "error", limitErr)
	}
	primary, replica := c.Storage.fields(), c.Replica.Storage.fields()
	for _, setting := range []struct {
		key   string
		at    *int64
		limit int64
	}{
		{"http.maxconnections", &c.HTTP.MaxConnections, b.clients},
		{c.StorageSection() + "." + c.Storage.Driver + "." + primary.callsKey, primary.maxCalls, b.calls},
		{c.StorageSection() + "." + c.Storage.Driver + ".memory", primary.memory, b.uploads},
		{"replica." + c.Replica.Storage.Driver + "." + replica.callsKey, replica.maxCalls, cmp.Or(b.replicaCalls, *replica.maxCalls)},
		{"replica." + c.Replica.Storage.Driver + ".memory", replica.memory, cmp.Or(b.copies, *replica.memory)},
	} {
		if setting.limit < *setting.at {
			level := slog.LevelWarn
			// The default is an upper limit for large machines, so fitting it to the memory needs no action.
			if setting.at == &c.HTTP.MaxConnections && *setting.at == defaultMaxConnections && c.Limits.fewFiles == nil {
				level = slog.LevelInfo
			}
			log.Log(context.Background(), level, "setting lowered to fit the resource limits of this process",
				"key", setting.key, "configured", *setting.at, "now", setting.limit,
				"files", g.files, "memory", mebibytes(g.memory))
			*setting.at = setting.limit
		}
	}
	c.Regions = c.fitRegions(b)
	return &c, b.tuneCollector(getenv), nil
}

// NewMemoryBudget returns the memory budget for the requests of a node.
func (l Limits) NewMemoryBudget() api.MemoryBudget {
	return api.NewMemoryBudget(cmp.Or(l.requests, maxRequests))
}

// Check returns an advisory health check that fails if a resource limit is below the minimum or too low for the
// configuration.
func (l Limits) Check() api.Check {
	return api.Check{Name: "limits", Advisory: true, Run: func(context.Context) error { return cmp.Or(l.belowMinimum, l.fewFiles) }}
}
