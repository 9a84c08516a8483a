package api

import (
	"io"
	"log/slog"

	"github.com/pontoon-registry/pontoon/api/logging"
	"github.com/pontoon-registry/pontoon/api/metrics"
)

// LogConfig configures a logger.
//
// Deprecated: Use [logging.Config].
type LogConfig = logging.Config

// LogQueue buffers log lines so that logging never blocks.
//
// Deprecated: Use [logging.Queue].
type LogQueue = logging.Queue

// NewLogger returns a logger that writes to w.
//
// Deprecated: Use [logging.New].
func NewLogger(w io.Writer, c LogConfig) (*slog.Logger, error) { return logging.New(w, c) }

// OpenLog starts a queue that writes to w.
//
// Deprecated: Use [logging.OpenQueue].
func OpenLog(w io.Writer) *LogQueue { return logging.OpenQueue(w) }

// Metrics holds the metrics of one node.
//
// Deprecated: Use [metrics.Registry].
type Metrics = metrics.Registry

// NewMetrics returns the metrics of a new node.
//
// Deprecated: Use [metrics.New].
func NewMetrics() *Metrics { return metrics.New() }

// AdoptedFigures holds the statistics of stores that were imported in place.
//
// Deprecated: Use [metrics.AdoptedStats].
type AdoptedFigures = metrics.AdoptedStats

// CacheFigures holds the statistics of the layer cache.
//
// Deprecated: Use [metrics.CacheStats].
type CacheFigures = metrics.CacheStats

// CensusFigures holds the statistics of signature and scan results.
//
// Deprecated: Use [metrics.CensusStats].
type CensusFigures = metrics.CensusStats

// CollectionFigures holds the statistics of garbage collection.
//
// Deprecated: Use [metrics.GCStats].
type CollectionFigures = metrics.GCStats

// ExaminerFigures holds the statistics of signature verification.
//
// Deprecated: Use [metrics.SignatureStats].
type ExaminerFigures = metrics.SignatureStats

// MirrorFigures holds the statistics of mirrors.
//
// Deprecated: Use [metrics.MirrorStats].
type MirrorFigures = metrics.MirrorStats

// NodeFigures holds the statistics of a node.
//
// Deprecated: Use [metrics.NodeStats].
type NodeFigures = metrics.NodeStats

// RemoteFigures holds the statistics of remotes.
//
// Deprecated: Use [metrics.RemoteStats].
type RemoteFigures = metrics.RemoteStats

// ScannerFigure holds the statistics of a vulnerability scanner.
//
// Deprecated: Use [metrics.ScannerStats].
type ScannerFigure = metrics.ScannerStats

// StoreFigures holds the statistics of the object store.
//
// Deprecated: Use [metrics.StoreStats].
type StoreFigures = metrics.StoreStats

// WebhookFigures holds the statistics of webhooks.
//
// Deprecated: Use [metrics.WebhookStats].
type WebhookFigures = metrics.WebhookStats
