// Package health records the health of a node's background jobs. Every status view, the job metrics and their alert derive
// from it.
//
// [Registry.Run] runs a job with a context through which the job reports:
//
//	for {
//		health.Progress(ctx)
//		err := copyLayers(ctx) // calls health.Progress after each step
//		health.Done(ctx, err, time.Now().Add(interval))
//		if !pace.Sleep(ctx, interval) {
//			return nil
//		}
//	}
//
// The reporting functions are safe for concurrent use. They do nothing with a context that belongs to no job.
//
// # Guarantees
//
//   - HEALTH-1: a job that is due and reports nothing for 45 seconds has a problem, unless it has called [Allow]. A job is
//     due when it starts, so a job that never reports has a problem too.
//   - HEALTH-2: an error that lasts five seconds is a problem until the same part of the job succeeds.
//
// # Non-guarantees
//
//   - Nothing is persisted. After a restart or a change of leader, a job restores its times with [Schedule], and reports
//     lasting problems with [Watch].
package health
