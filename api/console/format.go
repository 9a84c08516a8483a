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

// integer converts a template argument of any numeric type to int64. Other values yield 0.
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

// formatNumber formats a number with thousands separators, such as 1,234,567.
func formatNumber(n any) string {
	digits := strconv.FormatInt(integer(n), 10)
	for i := len(digits) - 3; i > 0 && digits[i-1] != '-'; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// size formats a number of bytes as the CLI does.
func size(n any) string { return units.Bytes(integer(n)) }

// shortDigest returns the first 12 hex digits of a digest, as Docker shows them.
func shortDigest(d string) string {
	const digits = 12
	if _, hex, ok := strings.Cut(d, ":"); ok && len(hex) > digits {
		return hex[:digits]
	}
	return d
}

// toTime converts a time.Time, a protobuf timestamp or Unix nanoseconds to UTC. known is false for an unset time.
func toTime(t any) (_ time.Time, known bool) {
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

// shownTime is a time formatted in UTC. The script converts it to the browser's time zone.
type shownTime struct {
	RFC3339, Absolute string
	// Relative is the relative time, or empty to show the absolute time.
	Relative template.HTML
}

func (l *language) time(t any) (template.HTML, error) { return l.showTime(t, false) }
func (l *language) ago(t any) (template.HTML, error)  { return l.showTime(t, true) }

func (l *language) showTime(t any, relative bool) (template.HTML, error) {
	at, known := toTime(t)
	if !known {
		return l.part("nothing", nil)
	}
	shown := shownTime{RFC3339: at.Format(time.RFC3339), Absolute: at.Format("2006-01-02 15:04 UTC")}
	if relative {
		shown.Relative = l.distance(time.Since(at))
	}
	return l.part("time", shown)
}

func (l *language) distance(past time.Duration) template.HTML {
	switch {
	case past.Abs() < time.Minute:
		return l.html("time.now")
	case past < 0: // round, so that a new 30-day lifetime shows as 30 days
		return l.html("time.in", l.span(past.Abs(), time.Duration.Round))
	}
	return l.html("time.ago", l.span(past, time.Duration.Truncate))
}

// duration formats a time.Duration or a protobuf duration in its largest unit.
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
