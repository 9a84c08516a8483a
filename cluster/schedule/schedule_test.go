package schedule

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/robfig/cron/v3"
)

func zone(t testing.TB, name string) *time.Location {
	t.Helper()
	at, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

func parse(t testing.TB, text string) *Schedule {
	t.Helper()
	s, err := Parse(text)
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return s
}

func TestParseRejectsInvalidSchedules(t *testing.T) {
	for text, reason := range map[string]string{
		"": "got 0 fields", "* * * *": "got 4 fields", "0 0 0 * * *": "got 6 fields", "now and then": "got 3 fields", "1h": "@every",
		"60 * * * *": "expected 0 to 59", "* 24 * * *": `hour "24"`, "* * 0 * *": "expected 1 to 31", "* * * 13 *": "month", "* * * * 8": "expected 0 to 7",
		"-1 * * * *": "minute", "9-5 * * * *": "begins after its end", "*/0 * * * *": "a step must be 1 or more", "*/-1 * * * *": "step", "1/2/3 * * * *": "2/3",
		"1-2-3 * * * *": "2-3", ", * * * *": "is empty", "x * * * *": "got x", "0 3 31 2 *": "matches no date", "0 3 31 4,6,9,11 *": "matches no date",
		"@reboot": "is not known", "@every": "is not known", "@every soon": "invalid duration", "@every -6h": "above zero", "@every 0s": "above zero",
		"TZ=UTC": "needs a schedule after it", "CRON_TZ=": "needs a schedule", "TZ=UTC ": "needs a schedule", "TZ=UTC\t@daily": "needs a schedule",
		"TZ=Nowhere/Else @daily": "Nowhere/Else", "CRON_TZ=UTC @every -1h": "above zero",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%q: got %v, expected %q", text, err, reason)
		}
	}
	if _, err := Parse("@every -6h"); !errors.Is(err, ErrNoInterval) {
		t.Errorf("got %v", err)
	}
}

// texts covers all common forms of schedules.
var texts = []string{
	"* * * * *", "*/15 * * * *", "5/20 * * * *", "30 * * * *", "0 */6 * * *", "*/7 1-3 * * *", "30 2 * * *", "0 3 * * *", "15,45 0,12 * * *",
	"0 0 * * *", "59 23 * * *", "0 0 1 * *", "0 4 29 2 *", "0 4 31 * *", "10 1 */2 * 1", "30 3 * * 1-5", "30 3 * * mon-FRI", "0 5 13 * 5", "0 5 * jan,Jul sun",
	"0 5 ? * ?", "0 5 *-9 * *", "0 5,, * * *", "+5 05 * * *", "  0   5 * * *", "0 5 1-31/3 */5 *", "0 1 * * 1/2",
	"@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly", "@every 6h", "@every 90m30s", "@every 1500ms", "@every 10ms",
	"TZ=Asia/Tokyo 30 4 * * *", "CRON_TZ=America/New_York  @daily", "CRON_TZ=UTC 0 3 * * *", "TZ= 0 3 * * *", "CRON_TZ=Local 0 3 * * *", "TZ=UTC @every 5h",
}

// changes returns the times at which a zone's offset changes.
func changes(at *time.Location, from, to time.Time) (all []time.Time) {
	for t := from.In(at); t.Before(to); t = t.Add(time.Hour) {
		_, before := t.Zone()
		if _, after := t.Add(time.Hour).Zone(); before != after {
			all = append(all, t.Add(time.Hour))
		}
	}
	return all
}

// TestSchedulesMatchRobfigCron compares this package with robfig/cron, which earlier releases used. Both must agree,
// except on the days around a change of a zone's offset, which TestDailyScheduleFiresOnceADay and others cover.
//
//test:norace
func TestSchedulesMatchRobfigCron(t *testing.T) {
	from, to := time.Date(2015, 12, 30, 22, 7, 3, 5, time.UTC), time.Date(2029, 1, 2, 0, 0, 0, 0, time.UTC)
	for _, name := range []string{"UTC", "Europe/Berlin", "America/New_York", "America/Sao_Paulo", "Asia/Kolkata", "Australia/Lord_Howe"} {
		at := zone(t, name)
		changed := changes(at, from, to)
		for _, text := range texts {
			s, before := parse(t, text), parseCron(t, text)
			if rest, is := strings.CutPrefix(text, "CRON_TZ=America/New_York"); is && rest != "" {
				changed = append(slices.Clone(changed), changes(zone(t, "America/New_York"), from, to)...)
			}
			compare(t, name+" "+text, s, before, changed, from.In(at), to)
		}
	}
}

func parseCron(t testing.TB, text string) cron.Schedule {
	t.Helper()
	s, err := cron.ParseStandard(text)
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return s
}

// near reports whether any of the times is within a day of a change.
func near(changed []time.Time, times ...time.Time) bool {
	return slices.ContainsFunc(changed, func(c time.Time) bool {
		return slices.ContainsFunc(times, func(t time.Time) bool { return t.Sub(c).Abs() < 26*time.Hour })
	})
}

// compare compares the next times of both implementations from many starting points.
func compare(t *testing.T, name string, s *Schedule, before cron.Schedule, changed []time.Time, from, to time.Time) {
	t.Helper()
	compared := map[int64]time.Time{} // a rare schedule leads from many starting points to the same times
	for start := from; start.Before(to); start = start.Add(19*24*time.Hour + 7*time.Hour + 11*time.Minute) {
		at := start
		for range 3 {
			if next, ok := compared[at.UnixNano()]; ok {
				at = next
				continue
			}
			now, was := s.Next(at), before.Next(at)
			compared[at.UnixNano()] = now
			if !now.Equal(was) {
				if !near(changed, at, now, was) {
					t.Errorf("%s: after %v got %v, it was %v", name, at, now, was)
					return
				}
			}
			if now.Location() != at.Location() {
				t.Fatalf("%s: the answer is in %v", name, now.Location())
			}
			at = now
		}
	}
}

// due returns the local times on one day at which a schedule is due.
func due(t *testing.T, text, at string, year int, month time.Month, day int) string {
	t.Helper()
	s, loc := parse(t, text), zone(t, at)
	end := time.Date(year, month, day, 23, 59, 59, 0, loc)
	var times []string
	for next := s.Next(time.Date(year, month, day-1, 23, 59, 59, 0, loc)); !next.After(end); next = s.Next(next) {
		times = append(times, next.Format("15:04 MST"))
	}
	return strings.Join(times, ", ")
}

func TestDSTNeitherSkipsNorRepeatsATime(t *testing.T) {
	for _, c := range []struct {
		text, zone string
		day        time.Time
		want       string
	}{
		{"30 2 * * *", "Europe/Berlin", time.Date(2026, 3, 29, 0, 0, 0, 0, time.UTC), "03:30 CEST"},
		{"30 2 * * *", "Europe/Berlin", time.Date(2026, 10, 25, 0, 0, 0, 0, time.UTC), "02:30 CEST"},
		{"0 2,3 * * *", "Europe/Berlin", time.Date(2026, 3, 29, 0, 0, 0, 0, time.UTC), "03:00 CEST"},
		{"0,20,40 2 * * *", "America/New_York", time.Date(2026, 3, 8, 0, 0, 0, 0, time.UTC), "03:00 EDT, 03:20 EDT, 03:40 EDT"},
		{"30 1 * * *", "America/New_York", time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC), "01:30 EDT"},
		{"@daily", "Africa/Cairo", time.Date(2026, 4, 24, 0, 0, 0, 0, time.UTC), "01:00 EEST"},
		{"0 */6 * * *", "Europe/Berlin", time.Date(2026, 10, 25, 0, 0, 0, 0, time.UTC), "00:00 CEST, 06:00 CET, 12:00 CET, 18:00 CET"},
		// Hourly schedules keep their interval.
		{"30 * * * 0", "Europe/Berlin", time.Date(2026, 3, 29, 0, 0, 0, 0, time.UTC), "00:30 CET, 01:30 CET, 03:30 CEST, 04:30 CEST…"},
		{"30 * * * 0", "Europe/Berlin", time.Date(2026, 10, 25, 0, 0, 0, 0, time.UTC), "00:30 CEST, 01:30 CEST, 02:30 CEST, 02:30 CET, 03:30 CET…"},
	} {
		y, m, d := c.day.Date()
		want, more := strings.CutSuffix(c.want, "…")
		if got := due(t, c.text, c.zone, y, m, d); got != want && (!more || !strings.HasPrefix(got, want)) {
			t.Errorf("%s in %s on %s: got %s, expected %s", c.text, c.zone, c.day.Format(time.DateOnly), got, c.want)
		}
	}
}

// TestDailyScheduleFiresOnceADay covers SCHEDULE-1 for various times of the night, over several years, in zones whose
// clocks change at unusual times.
func TestDailyScheduleFiresOnceADay(t *testing.T) {
	for _, name := range []string{"Europe/Berlin", "America/New_York", "America/Sao_Paulo", "Africa/Cairo", "Africa/Casablanca", "Australia/Lord_Howe", "Pacific/Chatham", "Atlantic/Azores"} {
		at := zone(t, name)
		for _, text := range []string{"@daily", "30 0 * * *", "30 1 * * *", "30 2 * * *", "30 3 * * *", "45 23 * * *"} {
			s := parse(t, text)
			begin := time.Date(2016, 1, 1, 12, 0, 0, 0, at)
			last := begin
			for day := 1; day <= 8*365; day++ {
				next := s.Next(last)
				if distance := next.Sub(last); day > 1 && (distance < 20*time.Hour || distance > 28*time.Hour) {
					t.Fatalf("%s in %s: %v comes %v after %v", text, name, next, distance, last)
				}
				last = next
			}
		}
	}
}

// TestSundayIsZeroOrSeven checks both numbers that crontab(5) allows for Sunday.
func TestSundayIsZeroOrSeven(t *testing.T) {
	for a, b := range map[string]string{"0 3 * * 7": "0 3 * * 0", "0 3 * * 5-7": "0 3 * * 0,5,6", "0 3 * * 1-7/3": "0 3 * * 1,4,0"} {
		if *parse(t, a) != *parse(t, b) {
			t.Errorf("%s is not %s", a, b)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range append(texts, "TZ=UTC", "@every -6h", "CRON_TZ=Europe/Berlin 30 3 * * 1-5/2") {
		f.Add(text, int64(1_774_746_000))
	}
	f.Fuzz(func(t *testing.T, text string, second int64) {
		s, err := Parse(text)
		if err != nil {
			return
		}
		at := time.Unix(second%(1<<34), 0)
		if next := s.Next(at); !next.After(at) {
			t.Errorf("%q: %v comes after %v", text, next, at)
		}
	})
}
