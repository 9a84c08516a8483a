// Package schedule parses cron-style schedules, such as the settings gc.schedule and backup.schedule, and computes when
// they are next due. Configuration validation and the jobs themselves both use it, so they always agree.
//
//	30 2 * * 1-5                     minute, hour, day of the month, month, day of the week, as in cron
//	@daily, @hourly, @weekly, …      predefined schedules
//	@every 6h                        a fixed interval after the previous time
//	CRON_TZ=Europe/Berlin 0 3 * * *  in that time zone; by default, in the zone of the time passed to Next
//
// # Guarantees
//
//   - SCHEDULE-1: each time of day occurs once a day, even when daylight saving time begins or ends. A skipped time is
//     postponed by the amount that the clocks moved forward, and a repeated time is due only the first time.
//   - SCHEDULE-2: a schedule that matches every hour keeps its interval across such a change. It is due in both repeated
//     hours, and not for a skipped hour.
//   - SCHEDULE-3: every cron expression that Parse accepts is due again within eight years.
//
// # Non-guarantees
//
//   - The package does not run jobs or wait.
//   - The extensions of some cron implementations are not supported: seconds, years, @reboot, L, W and #.
package schedule

import (
	"time"
	_ "time/tzdata" // so that CRON_TZ works on hosts without a time zone database
)

// Schedule is a parsed schedule. Use Parse to create one.
type Schedule struct {
	// every is the interval of @every. If it is 0, the sets below apply.
	every time.Duration
	// zone is the schedule's time zone. If it is nil, the zone of the time passed to Next is used.
	zone                                   *time.Location
	minutes, hours, days, months, weekdays set
	// eitherDay is true if both the day of the month and the day of the week are restricted. As in cron, either may then
	// match.
	eitherDay bool
}

// set is a bit set: bit n is set if it contains the number n.
type set uint64

func (s set) has(n int) bool { return s&(1<<n) != 0 }

// maxSearchDays exceeds the longest time between two leap days.
const maxSearchDays = 8*366 + 1

// Next returns the first time after t at which the schedule is due, or the zero time if there is none.
func (s *Schedule) Next(t time.Time) time.Time {
	second := t.Add(-time.Duration(t.Nanosecond()))
	if s.every > 0 {
		return second.Add(s.every)
	}
	local := second.Add(time.Second)
	if s.zone != nil {
		local = local.In(s.zone)
	}
	for last := local.AddDate(0, 0, maxSearchDays); local.Before(last); {
		offsets, until := s.offsetsAt(local)
		if at := s.firstMatch(local, until, offsets); at.Before(until) {
			return at.In(t.Location())
		}
		local = until
	}
	return time.Time{}
}

// offsetsAt returns the UTC offsets, in seconds, in which the schedule is evaluated at t, and the time until which they
// apply. After the clocks move forward, the old offset also applies for as long as was skipped. After they move back, no
// offset applies until the repeated time is over (SCHEDULE-1).
//
//	clocks forward   …01:59│03:00 … 03:59│04:00…     clocks back   …02:59│02:00 … 02:59│03:00…
//	offsets           old  │ old and new │ new                       old  │    none     │ new
func (s *Schedule) offsetsAt(t time.Time) (offsets []int, until time.Time) {
	start, until := t.ZoneBounds()
	if !until.After(t) { // The zone has no known end, or package time reports the end of a leap year a day early.
		until = t.Add(24 * time.Hour)
	}
	_, offset := t.Zone()
	_, previousOffset := start.Add(-time.Second).Zone()
	transitionEnd := start.Add(time.Duration(max(offset-previousOffset, previousOffset-offset)) * time.Second)
	switch {
	case start.IsZero() || !t.Before(transitionEnd) || s.hours == hours.allValues():
		return []int{offset}, until
	case transitionEnd.After(until):
		transitionEnd = until
	}
	if offset < previousOffset {
		return nil, transitionEnd
	}
	return []int{previousOffset, offset}, transitionEnd
}

// firstMatch returns the first time from t on that matches in one of the offsets, or until if there is no earlier match.
func (s *Schedule) firstMatch(t, until time.Time, offsets []int) time.Time {
	for _, offset := range offsets {
		shift := time.Duration(offset) * time.Second
		if at := s.match(t.UTC().Add(shift), until.UTC().Add(shift)).Add(-shift); at.Before(until) {
			until = at
		}
	}
	return until
}

// match returns the first time from t on that is in all sets, on a clock with a fixed offset. If there is none before
// until, it returns a time at or after until.
func (s *Schedule) match(t, until time.Time) time.Time {
	if whole := t.Truncate(time.Minute); whole.Before(t) {
		t = whole.Add(time.Minute)
	}
	for t.Before(until) {
		year, month, day := t.Date()
		switch {
		case !s.months.has(int(month)):
			t = time.Date(year, month+1, 1, 0, 0, 0, 0, time.UTC)
		case !s.onDay(t):
			t = time.Date(year, month, day+1, 0, 0, 0, 0, time.UTC)
		case !s.hours.has(t.Hour()):
			t = t.Truncate(time.Hour).Add(time.Hour)
		case !s.minutes.has(t.Minute()):
			t = t.Add(time.Minute)
		default:
			return t
		}
	}
	return t
}

func (s *Schedule) onDay(t time.Time) bool {
	day, weekday := s.days.has(t.Day()), s.weekdays.has(int(t.Weekday()))
	if s.eitherDay {
		return day || weekday
	}
	return day && weekday
}
