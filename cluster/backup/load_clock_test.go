package backup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAWrongClockSelectsNoWrongState(t *testing.T) {
	// The entries are an hour of cluster time apart, and have these wall times. The first and the one at saved have a snapshot.
	for name, c := range map[string]struct {
		hours         []int64
		saved         int
		target        int64
		want, suggest uint64
	}{
		"downtime":                    {hours: []int64{100, 101, 150, 151}, target: 120, want: 1},
		"before a fast clock":         {hours: []int64{100, 101, 102, 111, 104}, target: 101, want: 1},
		"after a fast clock":          {hours: []int64{100, 109, 102, 103, 104}, saved: 1, target: 103, suggest: 3},
		"long after a fast clock":     {hours: []int64{100, 104, 102, 103, 104, 105, 106}, saved: 1, target: 105, want: 5},
		"a backup after a fast clock": {hours: []int64{100, 900, 102, 103, 104}, saved: 2, target: 103, want: 3},
		"before a slow backup":        {hours: []int64{100, 101, 102, 103, 101, 105}, saved: 4, target: 102, want: 2},
		"during a slow clock":         {hours: []int64{100, 101, 2, 3, 104}, saved: 3, target: 102, suggest: 1},
		"after a slow clock":          {hours: []int64{100, 1, 102, 103}, saved: 1, target: 102, want: 2},
	} {
		a := newArchived(t)
		first, _ := a.state.Applied()
		first++
		for i, hour := range c.hours {
			entry := &metav1.Entry{Format: 1, ClusterTime: int64(i+1) * int64(time.Hour), WallTime: hour * int64(time.Hour)}
			data, err := proto.Marshal(entry)
			a.log = append(a.log, meta.LogEntry{Index: first + uint64(i), Term: 1, Data: data})
			if _, applyErr := a.state.Apply(a.log[len(a.log)-1:]); err != nil || applyErr != nil {
				t.Fatal(err, applyErr)
			}
			if i == 0 || i == c.saved {
				a.save()
			}
		}
		a.ship()
		l, _, err := a.loadTo(Target{WallTime: c.target*int64(time.Hour) + 1})
		if c.suggest != 0 {
			if !errors.Is(err, ErrUnreached) || !strings.Contains(err.Error(), fmt.Sprintf("index %d ", first+c.suggest)) {
				t.Errorf("%s: got %v", name, err)
			}
		} else if err != nil || l.Index != first+c.want {
			t.Errorf("%s: got %+v, %v", name, l, err)
		}
	}
}
