package server

import (
	"io"
	"log"
	"log/slog"
	"strconv"
	"strings"

	"google.golang.org/grpc/grpclog"
)

// libraryLog forwards the output of libraries that use the standard logger to the node's log.
type libraryLog struct{ log *slog.Logger }

func (l libraryLog) Write(line []byte) (int, error) {
	l.log.Warn("message from a library", "text", strings.TrimSpace(string(line)))
	return len(line), nil
}

// redirectStandardLog sends the standard logger's output to the given logger until restore is called.
func redirectStandardLog(to *slog.Logger) (restore func()) {
	w, flags := log.Writer(), log.Flags()
	log.SetOutput(libraryLog{to})
	log.SetFlags(0)
	return func() {
		log.SetOutput(w)
		log.SetFlags(flags)
	}
}

// standardLog writes to the standard logger's current destination.
type standardLog struct{}

func (standardLog) Write(line []byte) (int, error) {
	log.Print(string(line))
	return len(line), nil
}

// GRPCLogger returns a gRPC logger that writes to the standard logger, and thus to the node's log. It honors the severity
// and verbosity variables of gRPC's default logger, which would always write to standard error.
func GRPCLogger(getenv func(string) string) grpclog.LoggerV2 {
	info, warning, errs := io.Discard, io.Discard, io.Discard
	switch strings.ToLower(getenv("GRPC_GO_LOG_SEVERITY_LEVEL")) {
	case "info":
		info = standardLog{}
	case "warning":
		warning = standardLog{}
	case "", "error":
		errs = standardLog{}
	}
	verbosity, _ := strconv.Atoi(getenv("GRPC_GO_LOG_VERBOSITY_LEVEL")) // 0 if it is not a number
	return grpclog.NewLoggerV2WithVerbosity(info, warning, errs, verbosity)
}
