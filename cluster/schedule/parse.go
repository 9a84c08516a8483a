package schedule

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// ErrNoInterval is wrapped in the error for an @every duration that is not positive. Earlier releases treated that as one
// second.
var ErrNoInterval = errors.New("expected a duration above zero, such as @every 6h")

// shorthands maps the predefined schedules to their cron fields.
var shorthands = map[string]string{
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
	"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
}

// Parse parses a schedule.
func Parse(text string) (*Schedule, error) {
	s := &Schedule{}
	text = strings.TrimSpace(text)
	if strings.HasPrefix(text, "TZ=") || strings.HasPrefix(text, "CRON_TZ=") {
		zone, rest, _ := strings.Cut(text, " ")
		text = strings.TrimSpace(rest)
		if text == "" {
			return nil, errors.New("a time zone needs a schedule after it, such as CRON_TZ=Europe/Berlin 30 3 * * *")
		}
		if err := s.setZone(zone[strings.Index(zone, "=")+1:]); err != nil {
			return nil, err
		}
	}
	if every, found := strings.CutPrefix(text, "@every "); found {
		return s, s.readEvery(every)
	}
	if strings.HasPrefix(text, "@") {
		fields, known := shorthands[text]
		if !known {
			return nil, fmt.Errorf("%s is not known, expected @hourly, @daily, @weekly, @monthly, @yearly or @every 6h", text)
		}
		text = fields
	}
	if err := s.readFields(strings.Fields(text)); err != nil {
		return nil, err
	}
	if s.Next(time.Now()).IsZero() { // The zero time would make it always due.
		return nil, errors.New("the schedule matches no date")
	}
	return s, nil
}

func (s *Schedule) setZone(zone string) error {
	location, err := time.LoadLocation(zone)
	if err != nil {
		return fmt.Errorf("time zone %q: %w", zone, err)
	}
	if location != time.Local {
		s.zone = location
	}
	return nil
}

// readEvery parses the duration of @every. It rounds down to whole seconds, with a minimum of one.
func (s *Schedule) readEvery(text string) error {
	n, ok := units.ParseDuration(text)
	if !ok {
		return fmt.Errorf("@every: invalid duration %q, expected one such as 6h or 7d", text)
	}
	if n <= 0 {
		return fmt.Errorf("@every %s: %w", text, ErrNoInterval)
	}
	s.every = max(time.Duration(n).Truncate(time.Second), time.Second)
	return nil
}

// field describes one of the five cron fields.
type field struct {
	name string
	// lowest and highest limit the field's values. An open range such as */2 ends at highest.
	lowest, highest int
	// names lists the names of the values, starting at lowest.
	names string
}

var (
	minutes  = field{"minute", 0, 59, ""}
	hours    = field{"hour", 0, 23, ""}
	days     = field{"day of the month", 1, 31, ""}
	months   = field{"month", 1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"}
	weekdays = field{"day of the week", 0, 6, "sun mon tue wed thu fri sat"}
)

func (s *Schedule) readFields(texts []string) error {
	if len(texts) != 5 {
		return fmt.Errorf("got %d fields, expected 5 (minute, hour, day of the month, month, day of the week), "+
			"or an interval such as '@every 6h'", len(texts))
	}
	var all [5]bool
	for i, into := range []struct {
		field
		set *set
	}{{minutes, &s.minutes}, {hours, &s.hours}, {days, &s.days}, {months, &s.months}, {weekdays, &s.weekdays}} {
		var err error
		if *into.set, all[i], err = into.read(texts[i]); err != nil {
			return fmt.Errorf("%s %q: %w", into.name, texts[i], err)
		}
	}
	s.eitherDay = !all[2] && !all[4]
	return nil
}

// read parses a list such as 1-5,10,20/2. all is true if the list contains a wildcard and so does not restrict the field.
func (f field) read(text string) (numbers set, all bool, err error) {
	for part := range strings.SplitSeq(text, ",") {
		if part == "" {
			continue
		}
		values, star, err := f.readRange(part)
		if err != nil {
			return 0, false, err
		}
		numbers, all = numbers|values, all || star
	}
	if numbers == 0 {
		return 0, false, errors.New("is empty")
	}
	return numbers, all, nil
}

// readRange parses *, 3 or 3-5, each with an optional step: */2, 3/2, 3-5/2.
func (f field) readRange(text string) (numbers set, all bool, err error) {
	bounds, stepText, stepped := strings.Cut(text, "/")
	firstText, lastText, ranged := strings.Cut(bounds, "-")
	first, last, step := f.lowest, f.highest, 1
	all = firstText == "*" || firstText == "?"
	if !all {
		if first, err = f.number(firstText); err != nil {
			return 0, false, err
		}
		switch {
		case ranged:
			last, err = f.number(lastText)
		case !stepped:
			last = first
		}
	}
	if stepped && err == nil {
		step, err = strconv.Atoi(stepText)
	}
	switch {
	case err != nil:
		return 0, false, err
	case first > last:
		return 0, false, fmt.Errorf("%s begins after its end", text)
	case step < 1:
		return 0, false, fmt.Errorf("a step must be 1 or more, got %s", stepText)
	}
	return f.numbers(first, last, step), all && step == 1, nil
}

// numbers returns the set of the values in a range. Day 7 of the week is Sunday, like day 0.
func (f field) numbers(first, last, step int) (s set) {
	for n := first; n <= last; n += min(step, f.highest+1) {
		s |= 1 << (n % (f.highest + 1))
	}
	return s
}

// allValues returns the set of all values of the field.
func (f field) allValues() set { return f.numbers(f.lowest, f.highest, 1) }

func (f field) number(text string) (int, error) {
	for i, name := range strings.Fields(f.names) {
		if strings.EqualFold(text, name) {
			return f.lowest + i, nil
		}
	}
	n, err := strconv.Atoi(text)
	highest := f.highest
	if f.name == weekdays.name {
		highest++ // 7 also means Sunday.
	}
	if err != nil || n < f.lowest || n > highest {
		return 0, fmt.Errorf("got %s, expected %d to %d", text, f.lowest, highest)
	}
	return n, nil
}
