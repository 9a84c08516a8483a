package ledger

import (
	"fmt"
	"testing"
	"testing/synctest"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"

	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

func TestEachForwardedCommandKeepsItsOwnTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		recorder := tracetest.NewSpanRecorder()
		l, _ := singleNodeLedger(t)
		l.Tracer = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder)).Tracer("test")
		calls, request := make([]*call, 5), &clusterv1.ProposeRequest{}
		for i := range calls {
			command, err := proto.Marshal(putNode(fmt.Sprint("n", i), "a:1"))
			if err != nil {
				t.Fatal(err)
			}
			calls[i], request.Commands = newCall(command), append(request.Commands, command)
		}
		if parents := traceparents(calls); parents != nil {
			t.Errorf("a batch without spans has the trace contexts %q", parents)
		}
		var want []trace.SpanContext
		for _, i := range []int{0, 2} {
			_, calls[i].span = l.Tracer.Start(t.Context(), spanForward)
			want = append(want, calls[i].span.SpanContext().WithRemote(true))
		}
		// Invalid and missing trace contexts must not affect the commands.
		request.Traceparents = append(traceparents(calls)[:3], "invalid")
		outcomes, _, err := l.TakeRequest(t.Context(), request)
		if err != nil || len(outcomes) != len(calls) {
			t.Fatal(outcomes, err)
		}
		for i, o := range outcomes {
			if o.GetResult().GetIndex() == 0 {
				t.Errorf("command %d was not committed: %v", i, o)
			}
		}
		spans := recorder.Ended()
		if len(spans) != len(want) {
			t.Fatalf("%d spans, want %d", len(spans), len(want))
		}
		for i, span := range spans {
			if span.Name() != spanCommit || !span.Parent().Equal(want[i]) {
				t.Errorf("span %s has the parent %v, want %v", span.Name(), span.Parent(), want[i])
			}
		}
	})
}
