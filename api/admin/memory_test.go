package admin

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/binary"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func gzipped(message string) string {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	io.WriteString(w, message)
	w.Close()
	return out.String()
}

func enveloped(flags byte, message string) string {
	return string(binary.BigEndian.AppendUint32([]byte{flags}, uint32(len(message)))) + message
}

// rawCall returns a request without a Content-Length.
func rawCall(procedure, codec, body string) *http.Request {
	r := httptest.NewRequest(http.MethodPost, procedure, io.MultiReader(strings.NewReader(body)))
	r.Header.Set("Content-Type", "application/"+codec)
	return r
}

func TestCallsReserveMemoryBeforeDecoding(t *testing.T) {
	const apply, exhausted = adminv1connect.ObjectServiceApplyObjectsProcedure, "budget"
	objects := strings.Repeat("\x0a\x00", 2000)
	inQuery := "?encoding=proto&compression=gzip&base64=1&message=" + base64.URLEncoding.EncodeToString([]byte(gzipped(objects)))
	synctest.Test(t, func(t *testing.T) {
		b := budget.New(5 << 20)
		for _, pool := range []*budget.Pool{b.AdminRequests, b.AdminResponses} {
			others := pool.Reserve()
			others.Resize(1 << 30)
		}
		h := withMemoryBudget(b, maxObjectBytes, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "served") }))
		for name, c := range map[string]struct {
			request *http.Request
			want    string
		}{
			"status":       {rawCall(adminv1connect.StatusServiceGetStatusProcedure, "json", "{}"), "served"},
			"lock":         {rawCall(adminv1connect.LockServiceRenewLockProcedure, "json", `{"name":"a"}`), "served"},
			"listing":      {rawCall(adminv1connect.RepositoryServiceListTagsProcedure, "json", "{}"), exhausted},
			"get":          {rawCall(adminv1connect.AuditServiceGetAuditRetentionProcedure, "json", "{}"), exhausted},
			"long":         {rawCall(apply, "json", strings.Repeat(" ", 1<<20)), exhausted},
			"JSON":         {rawCall(apply, "json", `{"objects":[`+strings.Repeat("{},", 2000)+"{}]}"), exhausted},
			"protobuf":     {rawCall(apply, "proto", objects), exhausted},
			"compressed":   {rawCall(apply, "proto", gzipped(objects)), exhausted},
			"gRPC":         {rawCall(apply, "grpc-web", enveloped(1, gzipped(objects))), exhausted},
			"query":        {httptest.NewRequest(http.MethodGet, apply+inQuery, nil), exhausted},
			"two messages": {rawCall(apply, "connect+proto", enveloped(0, "")+enveloped(0, objects)), "exactly one message"},
		} {
			res := httptest.NewRecorder()
			h.ServeHTTP(res, c.request)
			got := res.Body.String() + res.Header().Get("Grpc-Message")
			if !strings.Contains(got, c.want) || (c.want == exhausted) != (res.Header().Get("Retry-After") != "") {
				t.Errorf("%s: got %q with %v, want %q", name, got, res.Header(), c.want)
			}
		}
	})
}

func TestRequestWithTooManyValuesIsNotDecoded(t *testing.T) {
	objects := strings.NewReader(strings.Repeat("\x0a\x00", 1_500_000))
	res, err := newFixture(t).http.Post("http://node"+adminv1connect.ObjectServiceApplyObjectsProcedure, "application/proto", objects)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, _ := io.ReadAll(res.Body); !bytes.Contains(body, []byte("too many values")) {
		t.Errorf("got %s: %s", res.Status, body)
	}
}

func TestEndlessStreamCannotKeepMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := budget.New(5 << 20)
		h := withMemoryBudget(b, maxRequestBytes, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
		large := rawCall(adminv1connect.FeedServiceWatchEventsProcedure, "connect+json", enveloped(0, strings.Repeat(" ", 1<<19)))
		var stream sync.WaitGroup
		defer stream.Wait()
		stream.Go(func() { h.ServeHTTP(httptest.NewRecorder(), large) })
		search := rawCall(adminv1connect.AuditServiceSearchAuditProcedure, "connect+json", enveloped(0, "{}"))
		stream.Go(func() { h.ServeHTTP(httptest.NewRecorder(), search) })
		synctest.Wait()
		for i, pool := range []*budget.Pool{b.AdminResponses, b.AdminRequests, b.AdminStreams} { // unary reads need not wait
			other := pool.Reserve()
			if err := other.Grow(t.Context(), 1<<20); err != nil {
				t.Errorf("pool %d: %v", i, err)
			}
			time.Sleep(streamHoldTime)
		}
	})
}
