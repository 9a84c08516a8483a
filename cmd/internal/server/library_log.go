package server

import (
	"io"
	"log"
	"log/slog"
	"strconv"
	"strings"

	"google.golang.org/grpc/grpclog"
)

// libraryLog takes the lines of libraries that know no logger but the standard one.
type libraryLog struct{ log *slog.Logger }

func (l libraryLog) Write(line []byte) (int, error) {
	l.log.Warn("message from a library", "text", strings.TrimSpace(string(line)))
	return len(line), nil
}

// takeLibraries lets the standard logger write to ours until the answer is called.
func takeLibraries(to *slog.Logger) (release func()) {
	w, flags := log.Writer(), log.Flags()
	log.SetOutput(libraryLog{to})
	log.SetFlags(0)
	return func() {
		log.SetOutput(w)
		log.SetFlags(flags)
	}
}

// standardLog writes to the standard logger, wherever that writes by then.
type standardLog struct{}

func (standardLog) Write(line []byte) (int, error) {
	log.Print(string(line))
	return len(line), nil
}

// GRPCLogger is gRPC's own logger, which follows the same variables, over the standard one: its own holds on to standard error.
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
	verbosity, _ := strconv.Atoi(getenv("GRPC_GO_LOG_VERBOSITY_LEVEL")) // 0 where it is no number
	return grpclog.NewLoggerV2WithVerbosity(info, warning, errs, verbosity)
}
