package api

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/logging"
)

// BenchmarkRequestLine measures the cost of one access log line that goes to a pipe with a reader, written directly or
// through the queue.
func BenchmarkRequestLine(b *testing.B) {
	for name, over := range map[string]func(w io.Writer) (io.Writer, func()){
		"direct": func(w io.Writer) (io.Writer, func()) { return w, func() {} },
		"queued": func(w io.Writer) (io.Writer, func()) { q := logging.OpenQueue(w); return q, q.Close },
	} {
		b.Run(name, func(b *testing.B) {
			r, w, err := os.Pipe()
			if err != nil {
				b.Fatal(err)
			}
			reader := exec.Command("cat")
			reader.Stdin = r
			if err := reader.Start(); err != nil {
				b.Fatal(err)
			}
			r.Close()
			w.Fd() // Switches the pipe to blocking mode, like standard error.
			to, end := over(w)
			log, err := logging.New(to, logging.Config{})
			if err != nil {
				b.Fatal(err)
			}
			s := &Server{cfg: Config{Log: log}}
			b.ReportAllocs()
			began := processorTime()
			b.RunParallel(func(pb *testing.PB) {
				req := httptest.NewRequest(http.MethodGet, "/v2/library/alpine/manifests/latest", nil)
				req.Header.Set("User-Agent", "docker/29.1.3 go/go1.25.5 git-commit/f52814d kernel/6.12 os/linux arch/amd64")
				res := &response{state: newRequestState(req)}
				for pb.Next() {
					s.logRequest(req, res, 3*time.Millisecond)
				}
			})
			b.StopTimer()
			end()
			b.ReportMetric(float64(processorTime()-began)/float64(b.N), "cpu-ns/op")
			w.Close()
			_ = reader.Wait()
			if q, ok := to.(*logging.Queue); ok {
				b.ReportMetric(float64(q.Dropped()[slog.LevelInfo])/float64(b.N), "dropped/op")
			}
		})
	}
}

// processorTime returns the CPU time of this process, which depends less on the machine's load than wall time does.
func processorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // Cannot fail for RUSAGE_SELF.
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
