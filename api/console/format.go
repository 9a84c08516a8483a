package console

import (
	"html/template"
	"reflect"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// integer takes a number of any type from a template; what is none is 0.
func integer(n any) int64 {
	switch v := reflect.Indirect(reflect.ValueOf(n)); {
	case v.CanInt():
		return v.Int()
	case v.CanUint():
		return int64(v.Uint())
	case v.CanFloat():
		return int64(v.Float())
	}
	return 0
}

// grouped writes a number such as 1,234,567.
func grouped(n any) string {
	digits := strconv.FormatInt(integer(n), 10)
	for i := len(digits) - 3; i > 0 && digits[i-1] != '-'; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// size writes bytes as the command line does.
func size(n any) string { return units.Bytes(integer(n)) }

// shortDigest is the beginning of a digest by which docker and git users know one.
func shortDigest(d string) string {
	const digits = 12
	if _, hex, ok := strings.Cut(d, ":"); ok && len(hex) > digits {
		return hex[:digits]
	}
	return d
}

// moment takes a time.Time, a timestamp or Unix nanoseconds.
func moment(t any) (_ time.Time, known bool) {
	var at time.Time
	switch t := t.(type) {
	case time.Time:
		at = t
	case *timestamppb.Timestamp:
		at = t.AsTime()
	default:
		at = time.Unix(0, integer(t))
	}
	return at.UTC(), at.Unix() > 0
}

// shownTime is a time in UTC. The script puts it into the reader's zone.
type shownTime struct {
	Machine, Exact string
	// Distance is empty where the time itself is shown.
	Distance template.HTML
}

func (l *language) time(t any) (template.HTML, error) { return l.showTime(t, false) }
func (l *language) ago(t any) (template.HTML, error)  { return l.showTime(t, true) }

func (l *language) showTime(t any, relative bool) (template.HTML, error) {
	at, known := moment(t)
	if !known {
		return l.part("nothing", nil)
	}
	shown := shownTime{Machine: at.Format(time.RFC3339), Exact: at.Format("2006-01-02 15:04 UTC")}
	if relative {
		shown.Distance = l.distance(time.Since(at))
	}
	return l.part("time", shown)
}

func (l *language) distance(past time.Duration) template.HTML {
	switch {
	case past.Abs() < time.Minute:
		return l.html("time.now")
	case past < 0: // what was given 30 days a moment ago has 30 days
		return l.html("time.in", l.span(past.Abs(), time.Duration.Round))
	}
	return l.html("time.ago", l.span(past, time.Duration.Truncate))
}

// duration writes a time.Duration or a duration of the API by its largest unit.
func (l *language) duration(d any) template.HTML {
	if d, ok := d.(*durationpb.Duration); ok {
		return l.span(d.AsDuration(), time.Duration.Round)
	}
	return l.span(time.Duration(integer(d)), time.Duration.Round)
}

func (l *language) span(d time.Duration, round func(d, unit time.Duration) time.Duration) template.HTML {
	const day = 24 * time.Hour
	key, unit := "time.seconds", time.Second
	switch {
	case d >= 2*365*day:
		key, unit = "time.years", 365*day
	case d >= 2*day || d == day:
		key, unit = "time.days", day
	case d >= 2*time.Hour || d == time.Hour:
		key, unit = "time.hours", time.Hour
	case d >= time.Minute:
		key, unit = "time.minutes", time.Minute
	}
	return l.counted(key, round(d, unit)/unit)
}
