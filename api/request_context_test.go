package api

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// TestRequestContextCancellation verifies that the context ends at its deadline, when the client disconnects or when the
// response is complete, whether it is first used before or after that event.
func TestRequestContextCancellation(t *testing.T) {
	gone := errors.New("the client has gone")
	for want, end := range map[error]func(*requestContext, context.CancelCauseFunc){
		ErrDeadline:      func(*requestContext, context.CancelCauseFunc) { time.Sleep(time.Minute) },
		gone:             func(_ *requestContext, leave context.CancelCauseFunc) { leave(gone) },
		context.Canceled: func(c *requestContext, _ context.CancelCauseFunc) { c.finish() },
	} {
		for _, early := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				client, leave := context.WithCancelCause(context.Background())
				defer leave(nil)
				c := &requestContext{Context: client, state: &requestState{id: "id"}, deadline: time.Now().Add(time.Minute)}
				var asked context.Context = c
				if early {
					var cancel context.CancelFunc
					asked, cancel = context.WithCancel(c)
					defer cancel()
				}
				end(c, leave)
				if synctest.Wait(); !errors.Is(context.Cause(asked), want) || RequestID(asked) != "id" {
					t.Errorf("asked early: %t; ended with %v, not %v", early, context.Cause(asked), want)
				}
			})
		}
	}
}
