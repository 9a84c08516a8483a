package raftlog

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
)

// logger adapts hclog to slog. It lowers each level by one, because Raft's messages describe the algorithm rather than
// the registry.
type logger struct {
	log  *slog.Logger
	name string
	args []any
}

// NewLogger returns an hclog.Logger, as used by Raft and related libraries, that writes to log.
func NewLogger(log *slog.Logger) hclog.Logger { return &logger{log: log} }

// slogLevel maps an hclog level to the next lower slog level.
func slogLevel(level hclog.Level) slog.Level {
	switch level {
	case hclog.Error:
		return slog.LevelWarn
	case hclog.Warn:
		return slog.LevelInfo
	case hclog.Info:
		return slog.LevelDebug
	default:
		return slog.LevelDebug - 4
	}
}

// noisyMessages are logged at debug level. They repeat several times a second while a node is down, and the node's own
// messages on failure tolerance are more informative.
var noisyMessages = []string{
	"failed to heartbeat to",
	"failed to contact",
	"Error when computing next state",
	"Failed to reconcile current state",
}

func (l *logger) Log(level hclog.Level, msg string, args ...any) {
	to := slogLevel(level)
	if slices.Contains(noisyMessages, msg) {
		to = slog.LevelDebug
	}
	if !l.log.Enabled(context.Background(), to) {
		return
	}
	plain := make([]any, len(args))
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			a = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		plain[i] = a
	}
	l.log.Log(context.Background(), to, "raft: "+msg, plain...)
}

func (l *logger) enabled(level hclog.Level) bool {
	return l.log.Enabled(context.Background(), slogLevel(level))
}

func (l *logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *logger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *logger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }
func (l *logger) IsTrace() bool                 { return l.enabled(hclog.Trace) }
func (l *logger) IsDebug() bool                 { return l.enabled(hclog.Debug) }
func (l *logger) IsInfo() bool                  { return l.enabled(hclog.Info) }
func (l *logger) IsWarn() bool                  { return l.enabled(hclog.Warn) }
func (l *logger) IsError() bool                 { return l.enabled(hclog.Error) }
func (l *logger) ImpliedArgs() []any            { return l.args }
func (l *logger) Name() string                  { return l.name }
func (l *logger) SetLevel(hclog.Level)          {}
func (l *logger) GetLevel() hclog.Level         { return hclog.Info }

func (l *logger) With(args ...any) hclog.Logger {
	return &logger{log: l.log.With(args...), name: l.name, args: append(l.args[:len(l.args):len(l.args)], args...)}
}

func (l *logger) Named(name string) hclog.Logger {
	return &logger{log: l.log, name: name, args: l.args}
}

func (l *logger) ResetNamed(name string) hclog.Logger { return l.Named(name) }

func (l *logger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(l.log.Handler(), slog.LevelDebug)
}

func (l *logger) StandardWriter(o *hclog.StandardLoggerOptions) io.Writer {
	return l.StandardLogger(o).Writer()
}
