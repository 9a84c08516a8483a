package server

import (
	"context"
	"log/slog"

	"github.com/pontoon-registry/pontoon/api/logging"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/tracing"
)

// openTracing starts the export of traces if an endpoint is set, and returns the logger for the node. Invalid variables
// only disable tracing, because a platform may set them for all programs, with values that Pontoon does not support.
func openTracing(ctx context.Context, c *config.Config, p Process, log *slog.Logger) (*tracing.Tracing, *slog.Logger) {
	t, err := tracing.Open(ctx, tracing.Config{Getenv: p.Getenv, Node: c.Cluster.NodeName, Release: p.Release, Log: log})
	if err != nil {
		log.Warn("tracing is off because its configuration is invalid", "error", err)
	}
	if t == nil {
		return nil, log
	}
	return t, logging.WithTraceIDs(log)
}
