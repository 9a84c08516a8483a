package health

import (
	"context"
	"time"
)

// Suspend reports that a job is idle or stopped until an event. It forgets the job's error and its Watch, and records no success.
func Suspend(ctx context.Context) {
	update(ctx, func(p *part, now time.Time) {
		p.failure, p.check = failure{}, nil
		p.wait(time.Time{}, now)
	})
}
