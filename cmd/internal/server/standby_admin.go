package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// StandbyStatusPath and StandbyFailoverPath are the JSON endpoints on the admin socket of a standby node, which has no admin API.
const (
	StandbyStatusPath   = "/standby/status"
	StandbyFailoverPath = "/standby/failover"
)

// openStandbyRoutes creates the standby's commands and metrics, and the listeners that it later passes to the member.
func (r *registry) openStandbyRoutes(ctx context.Context) error {
	r.adminSocket.server = newAdminSocketServer(readBodyFirst(r.standbyHandler(ctx)), r.log)
	return errors.Join(r.registerStandbyMetrics(), r.standby.listeners.lend(ctx, &r.listener.config))
}

func (r *registry) registerStandbyMetrics() error {
	status := func() doctor.StandbyStatus {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
		defer cancel()
		return r.standbyStatus(ctx)
	}
	return errors.Join(
		r.metrics.ReportPublicCertificate(func() time.Time { return r.listener.server.CertificateExpiry() }), // It is created later.
		r.metrics.WatchJobs(func() []*adminv1.JobHealth { return status().Jobs }),
		r.metrics.WatchStandby(func() metrics.StandbyStats {
			s := status()
			return metrics.StandbyStats{AsOf: s.Time, Serving: s.Serving, Problems: len(s.Problems)}
		}),
	)
}

// standbyStatus returns the status of a standby. Its problems include those of all jobs and health checks.
func (r *registry) standbyStatus(ctx context.Context) doctor.StandbyStatus {
	s := doctor.StandbyStatus{
		Status: r.standby.Status(), Jobs: jobs.Local(ctx, &r.jobs.health, r.cfg.Cluster.NodeName), Notices: []string{},
	}
	if r.settings.source.First != nil {
		s.Notices = append(s.Notices, r.settings.source.First.StandbyNotices()...)
	}
	s.Notices = append(s.Notices, slices.Sorted(maps.Values(r.primaryDifferences(ctx)))...)
	_ = r.standby.View(ctx, meta.Read{}, func(v *meta.View) error { // A state that cannot be served is already a problem.
		system, err := v.System()
		if err == nil {
			s.Notices = append(s.Notices, outdated.StandbyNotices(system)...)
		}
		return err
	})
	problems := words.JobProblems(s.Jobs)
	var listed []int
	for _, n := range s.ProblemNotices() {
		listed = append(listed, words.MatchProblems(problems, n.GetText(), n.GetOrigin())...)
	}
	for i, p := range problems {
		if !slices.Contains(listed, i) {
			s.Problems = append(s.Problems, p.Message)
		}
	}
	for _, c := range r.listener.health.Report(ctx).Checks {
		if c.OK || c.Name == "node" || c.Name == "standby" { // The report is cached, and s has the current results of these two.
			continue
		}
		reported := words.MatchProblems(problems, c.Error, words.CheckOrigin(r.cfg.Cluster.NodeName, c.Name))
		if len(reported) == 0 {
			s.Problems = append(s.Problems, c.Name+": "+c.Error)
		}
	}
	return s
}

// standbyHandler serves the admin socket. A failover runs under ctx, so that it finishes even if the command is interrupted.
func (r *registry) standbyHandler(ctx context.Context) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+StandbyStatusPath, func(w http.ResponseWriter, req *http.Request) {
		_ = json.NewEncoder(w).Encode(r.standbyStatus(req.Context())) // The client reports a broken connection.
	})
	mux.HandleFunc("POST "+StandbyFailoverPath, func(w http.ResponseWriter, req *http.Request) {
		var o standby.Options
		if err := json.NewDecoder(req.Body).Decode(&o); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		report, err := r.standby.Failover(ctx, o)
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
			return
		}
		_ = json.NewEncoder(w).Encode(report) // The log has the report too.
		if !o.Preview {
			r.standby.becomeMember()
		}
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, req *http.Request) {
		err := errors.New("this node is a standby: run `pontoon standby status` here, or run this command at the primary site")
		_ = connect.NewErrorWriter().Write(w, req, connect.NewError(connect.CodeFailedPrecondition, err))
	})
	return mux
}

// readBodyFirst reads a request's body before it calls next. Otherwise a response could close the connection while the client is
// still writing, and the client would report a broken pipe instead of the response.
func readBodyFirst(next http.Handler) http.Handler {
	const maxBody, timeout = 16 << 20, 5 * time.Second
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.SetReadDeadline(time.Now().Add(timeout)) // A streaming client may wait for the response first.
		body, _ := io.ReadAll(io.LimitReader(r.Body, 1024))  // next rejects a body that is incomplete.
		_, _ = io.CopyN(io.Discard, r.Body, maxBody)
		_ = control.SetReadDeadline(time.Time{})
		r.Body = io.NopCloser(bytes.NewReader(body))
		next.ServeHTTP(w, r)
	})
}
