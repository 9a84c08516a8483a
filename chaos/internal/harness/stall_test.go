package harness

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"
)

func TestMachineStallTimeIsSubtracted(t *testing.T) {
	began := time.Now()
	at := func(ms int) time.Time { return began.Add(time.Duration(ms) * time.Millisecond) }
	var s StallMonitor
	for _, ms := range []int{0, 10, 25, 100, 110, 5110, 5120, 5130} { // a delay of 75 ms is load; 4990 ms is a stall
		s.observe(at(ms))
	}
	for _, c := range []struct{ from, now, want int }{{0, 5130, 4990}, {4110, 5130, 1000}, {5115, 5130, 0}, {5130, 7140, 2000}, {0, 7140, 6990}} {
		if got := s.between(at(c.from), at(c.now)); got != time.Duration(c.want)*time.Millisecond {
			t.Errorf("from %d ms to %d ms %v were lost, want %d ms", c.from, c.now, got, c.want)
		}
	}
}

// TestOnlyLeaderLossIsIgnored checks that a stall excuses neither wrong content nor an unrelated status.
func TestOnlyLeaderLossIsIgnored(t *testing.T) {
	began := time.Now()
	s := StallMonitor{lastCheck: began.Add(-time.Second)}
	s.observe(began) // a second late
	cut := fmt.Errorf("read answer: %w", io.ErrUnexpectedEOF)
	for _, c := range []struct {
		err  error
		want bool
	}{
		{&StatusError{"put", Response{Status: http.StatusServiceUnavailable}}, true}, {&StatusError{"put", Response{Status: http.StatusTooManyRequests}}, true},
		{&StatusError{"get", Response{Status: http.StatusNotFound}}, false}, {&StatusError{"get", Response{Status: http.StatusInternalServerError}}, false},
		{errors.New("tag v1 resolves to another"), false}, {cut, true}, {&net.OpError{Op: "read", Err: errors.New("reset")}, true},
	} {
		if got := s.ExcusesError(t, began, c.err); got != c.want {
			t.Errorf("%v: excused %v", c.err, got)
		}
		busy := StallMonitor{lastCheck: began.Add(-time.Second)}
		for late := -1000; late <= 0; late += 200 {
			busy.observe(began.Add(time.Duration(late) * time.Millisecond))
		}
		if busy.ExcusesError(t, began, c.err) {
			t.Errorf("%v: excused although the machine was busy and not stalled", c.err)
		}
	}
}
