package anomaly

import (
	"fmt"
	"slices"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// window is the time within which distinct repositories are counted.
	window = time.Hour
	// baselineDays is the number of previous days from which an identity's peak is taken.
	baselineDays = 28
	// maxWindowEntries limits the repositories in one identity's window, and maxEntries those in all windows (ANOMALY-4).
	maxWindowEntries, maxEntries = 20_000, 250_000
)

// recentPulls holds the last pull of each repository that an identity has pulled within the window.
type recentPulls struct {
	last map[string]time.Time
	// newest is the latest time in last. No time in last is before oldest.
	oldest, newest time.Time
}

// windowKey selects all pulls of an identity, or only those outside the allowed hours.
type windowKey struct {
	identity     string
	outsideHours bool
}

// windows counts distinct repositories. They are not saved, because rereading the last hour rebuilds them. The zero value is empty.
type windows struct {
	all     map[windowKey]*recentPulls
	entries int
	// expired is the time of the last expire call.
	expired time.Time
	// overflow is an identity with a pull that could not be counted, or empty.
	overflow string
}

// add records a pull, and returns the number of distinct repositories within the window that ends with the identity's latest pull.
func (w *windows) add(key windowKey, repository string, at time.Time) int64 {
	if w.entries >= maxEntries && at.Sub(w.expired) >= time.Minute {
		w.expire(at)
	}
	r := w.all[key]
	if r == nil && w.entries >= maxEntries {
		w.overflow = key.identity
		return 0
	}
	if r == nil {
		if w.all == nil {
			w.all = map[windowKey]*recentPulls{}
		}
		r = &recentPulls{last: map[string]time.Time{}, oldest: at}
		w.all[key] = r
	}
	if at.After(r.newest) {
		r.newest = at
		w.prune(r, at)
	}
	switch last, known := r.last[repository]; {
	case r.newest.Sub(at) >= window || (known && !at.After(last)):
	case !known && (w.entries >= maxEntries || len(r.last) >= maxWindowEntries):
		w.overflow = key.identity
	default:
		r.last[repository] = at
		if !known {
			w.entries++
		}
		if at.Before(r.oldest) {
			r.oldest = at
		}
	}
	return int64(len(r.last))
}

func (w *windows) prune(r *recentPulls, now time.Time) {
	if now.Sub(r.oldest) < window {
		return
	}
	r.oldest = now
	for repository, at := range r.last {
		if now.Sub(at) >= window {
			delete(r.last, repository)
			w.entries--
		} else if at.Before(r.oldest) {
			r.oldest = at
		}
	}
}

// expire deletes the pulls that are outside the window at a time.
func (w *windows) expire(now time.Time) {
	w.expired = now
	for key, r := range w.all {
		w.prune(r, now)
		if len(r.last) == 0 {
			delete(w.all, key)
		}
	}
}

// checkWindow applies the rules breadth and hours.
func (d *detector) checkWindow(p pull) {
	count, peak := d.windows.add(windowKey{p.identity(), false}, p.GetRepository(), p.at), peakBefore(p.profile, dayOf(p.at))
	limit := max(d.rules.Minimum, d.rules.Factor*peak)
	if count > limit && d.startCooldown(p, ruleBreadth) {
		usual := fmt.Sprintf("its peak in the previous %d days was %d", baselineDays, peak)
		if peak == 0 {
			usual = fmt.Sprintf("it pulled none in the previous %d days", baselineDays)
		}
		summary := fmt.Sprintf("pulled more than %d distinct repositories within an hour; %s", limit, usual)
		d.raise(p, ruleBreadth, summary, p.at.Add(-window))
	}
	// A theft must not become the baseline that hides the next one. The pulls up to the limit are already recorded, and raise the
	// limit at midnight, so the rest of the theft must not be recorded against the new limit.
	if !d.learning(p) && d.inCooldown(p, ruleBreadth) {
		count = min(count, max(d.rules.Minimum, peak))
	}
	d.recordPeak(p, count)

	if !d.rules.outsideHours(p.identity(), p.at) {
		return
	}
	n := d.windows.add(windowKey{p.identity(), true}, p.GetRepository(), p.at)
	if n >= d.rules.HoursMinimum && d.startCooldown(p, ruleHours) {
		what := fmt.Sprintf("%d distinct repositories", n)
		if n == 1 {
			what = p.GetRepository()
		}
		when := p.at.In(d.rules.Zone).Format("Monday at 15:04 MST")
		d.raise(p, ruleHours, fmt.Sprintf("pulled %s outside the allowed hours, on %s", what, when), p.at.Add(-window))
	}
}

func peakBefore(profile *metav1.PullProfile, today int64) (peak int64) {
	for _, p := range profile.GetPeaks() {
		if today-baselineDays <= p.GetDay() && p.GetDay() < today {
			peak = max(peak, p.GetRepositories())
		}
	}
	return peak
}

func (d *detector) recordPeak(p pull, count int64) {
	today, profile := dayOf(p.at), p.profile
	i := slices.IndexFunc(profile.GetPeaks(), func(peak *metav1.DailyPeak) bool { return peak.GetDay() == today })
	if i < 0 {
		// Rereading may go back in time, so days are deleted relative to the latest pull, with a margin.
		oldest := dayOf(time.Unix(0, profile.GetLastPull())) - 2*baselineDays
		profile.Peaks = slices.DeleteFunc(profile.Peaks, func(peak *metav1.DailyPeak) bool { return peak.GetDay() < oldest })
		i, profile.Peaks = len(profile.Peaks), append(profile.Peaks, &metav1.DailyPeak{Day: today})
	}
	if count > profile.Peaks[i].GetRepositories() {
		profile.Peaks[i].Repositories = count
		d.markChanged(p.identity())
	}
}
