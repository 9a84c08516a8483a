package pace

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitAlignsTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(1234 * time.Millisecond)
		for _, every := range []time.Duration{time.Second, 2 * time.Second, 5 * time.Second} {
			began := time.Now()
			for range 3 {
				before := time.Now()
				if !Wait(t.Context(), every) {
					t.Fatal("it says that its context ended")
				}
				if now := time.Now(); !now.Equal(now.Truncate(every)) || now.Sub(before) < every/2 || now.Sub(before) > every*3/2 {
					t.Errorf("a look that is due every %v came %v after the one before, at %v", every, now.Sub(before), now)
				}
				time.Sleep(10 * time.Millisecond) // simulates the work of a tick
			}
			if took := time.Since(began); took > 4*every {
				t.Errorf("three looks, one every %v, took %v", every, took)
			}
		}
	})
}

func TestWaitAndSleepReturnOnCancellation(t *testing.T) {
	ctx, end := context.WithCancel(t.Context())
	end()
	if Wait(ctx, time.Hour) || Sleep(ctx, time.Hour) {
		t.Error("it says that the time is over")
	}
}

func TestPauseIsProportionalToWork(t *testing.T) {
	const ms = time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		r := Rhythm{Stint: ms / 5, Times: 2, Most: 9 * ms, Begun: time.Now()}
		for _, step := range []struct{ work, rest time.Duration }{{ms / 10, 0}, {ms / 10, ms}, {3 * ms, 6 * ms}, {time.Hour, 9 * ms}} {
			time.Sleep(step.work)
			if before := time.Now(); r.Rest(t.Context()) != nil || time.Since(before) != step.rest {
				t.Errorf("after %v: rested %v, expected %v", step.work, time.Since(before), step.rest)
			}
		}
	})
}
