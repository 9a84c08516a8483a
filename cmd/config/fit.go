package config

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cluster"
)

// Limits is how the configuration was fitted into what the system gives to the process.
type Limits struct {
	// Given is what the process had at its start.
	Given Given
	// share is the node's part.
	share cluster.Share
	// windows is the part of HTTP/2's; 0: as much as there is with plenty.
	windows int64
	// wrong is what there is too little of; nil: nothing.
	wrong error
	// fewer: there are fewer descriptors than http.maxconnections needs; nil: there are enough.
	fewer error
}

// Fit answers a copy in which what the configuration asks for is lowered to what is given, says so, and tunes the garbage collector
// to that. The configuration stays as it was read: a reload compares it with the file. A new node is
// refused what is too little; one that has a state goes on with it, and its status says so. Call release at the end.
func (c Config) Fit(g Given, getenv func(string) string, log *slog.Logger) (fitted *Config, release func(), err error) {
	p := divide(g, &c)
	c.Limits = Limits{Given: g, share: p.node, windows: p.windows, wrong: tooLittle(g, &c), fewer: tooFewFiles(g, &c)}
	if wrong := c.Limits.wrong; wrong != nil {
		if err := cluster.HasState(c.Cluster.DataDir); err == nil {
			return nil, nil, fmt.Errorf("start a new node: %w", wrong)
		}
		log.Warn("resource limits are below the minimum; starting anyway because this node already has data", "error", wrong)
	}
	for _, k := range []struct {
		key  string
		at   *int64
		held int64
	}{
		{"http.maxconnections", &c.HTTP.MaxConnections, p.clients},
		{"storage.s3.maxcalls", &c.Storage.S3.MaxCalls, p.calls},
		{"storage.s3.memory", &c.Storage.S3.Memory, p.uploads},
	} {
		if k.held < *k.at {
			log.Warn("setting lowered to fit the resource limits of this process", "key", k.key, "configured", *k.at, "now", k.held,
				"files", g.files, "memory", mebibytes(g.memory))
			*k.at = k.held
		}
	}
	return &c, p.tuneCollector(getenv), nil
}

// Check shows what there is too little of, or fewer than the configuration asks for.
func (l Limits) Check() api.Check {
	return api.Check{Name: "limits", Advisory: true, Run: func(context.Context) error { return cmp.Or(l.wrong, l.fewer) }}
}
