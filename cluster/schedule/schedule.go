// Package schedule reads the texts that say when something is due, as gc.schedule and backup.schedule do, and tells when that
// is next. It is the one judge of such texts: who checks a configuration and who runs by it ask here.
//
//	30 2 * * 1-5                     minute, hour, day of the month, month, day of the week, as in cron
//	@daily, @hourly, @weekly, …      names for some of these
//	@every 6h                        so long after the last time
//	CRON_TZ=Europe/Berlin 0 3 * * *  by the clocks there; else by those of the time that Next is asked with
//
// It promises that
//
//	SCHEDULE-1 each time of day comes once a day, whatever the clocks do. One that they skip comes by as much later as they were put
//	   forward, and one that they show twice comes the first time;
//	SCHEDULE-2 what is due in every hour keeps its rhythm then: it comes in both of two equal hours, and in none that is skipped;
//	S3 every text that Parse takes is due again within eight years.
//
// It runs nothing and waits for nobody. It does not know the other forms of some crons: seconds, years, @reboot, L, W and #.
package schedule

import (
	"time"
	_ "time/tzdata" // CRON_TZ=Europe/Berlin also where nothing but this program is installed
)

// Schedule says when something is due. Parse makes one.
type Schedule struct {
	// every is the distance of two times; 0: the sets below count.
	every time.Duration
	// zone is where the clocks are that count; nil: where Next is asked.
	zone                                 *time.Location
	minutes, hours, days, months, weekly set
	// eitherDay: days and weekly both name some, so what either has is meant.
	eitherDay bool
}

// set has the bit 1<<n for each number n.
type set uint64

func (s set) has(n int) bool { return s&(1<<n) != 0 }

// farthest is beyond the longest time between two 29ths of February.
const farthest = 8*366 + 1

// Next answers when it is due after t: the zero time if that is never.
func (s *Schedule) Next(t time.Time) time.Time {
	second := t.Add(-time.Duration(t.Nanosecond()))
	if s.every > 0 {
		return second.Add(s.every)
	}
	local := second.Add(time.Second)
	if s.zone != nil {
		local = local.In(s.zone)
	}
	for last := local.AddDate(0, 0, farthest); local.Before(last); {
		clocks, until := s.stretch(local)
		if at := s.first(local, until, clocks); at.Before(until) {
			return at.In(t.Location())
		}
		local = until
	}
	return time.Time{}
}

// stretch answers until when the same clocks count as at t, and which: their seconds ahead of UTC. After a change that skips
// hours those of before count too, for as long as was skipped; after one that repeats hours none does, until they are over (SCHEDULE-1).
//
//	clocks forward   …01:59│03:00 … 03:59│04:00…     clocks back   …02:59│02:00 … 02:59│03:00…
//	that count        old  │ old and new │ new                       old  │    none     │ new
func (s *Schedule) stretch(t time.Time) (clocks []int, until time.Time) {
	start, until := t.ZoneBounds()
	if !until.After(t) { // none is known, or that of a year ends a day early in a leap year
		until = t.Add(24 * time.Hour)
	}
	_, now := t.Zone()
	_, before := start.Add(-time.Second).Zone()
	settled := start.Add(time.Duration(max(now-before, before-now)) * time.Second)
	switch {
	case start.IsZero() || !t.Before(settled) || s.hours == hours.whole():
		return []int{now}, until
	case settled.After(until):
		settled = until
	}
	if now < before {
		return nil, settled
	}
	return []int{before, now}, settled
}

// first answers the first time from t on at which one of the clocks shows what is due, and until if none does before.
func (s *Schedule) first(t, until time.Time, clocks []int) time.Time {
	for _, ahead := range clocks {
		shift := time.Duration(ahead) * time.Second
		if at := s.match(t.UTC().Add(shift), until.UTC().Add(shift)).Add(-shift); at.Before(until) {
			until = at
		}
	}
	return until
}

// match looks for a time that is in all sets, on a clock that nobody changes. It answers one from until on if there is none before.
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
	day, weekday := s.days.has(t.Day()), s.weekly.has(int(t.Weekday()))
	if s.eitherDay {
		return day || weekday
	}
	return day && weekday
}
