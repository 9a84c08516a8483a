package console

import (
	"math"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestNumberAndTimeFormatting(t *testing.T) {
	const day = 24 * time.Hour
	all := newHarness(t).console.languages
	en, zh := all.named("en"), all.named("zh")
	shown := func(at any) string {
		markup, err := en.time(at)
		if err != nil {
			t.Fatal(err)
		}
		return anyTag.ReplaceAllString(string(markup), "")
	}
	noon := time.Date(2027, 1, 4, 13, 0, 0, 0, time.FixedZone("", 3600))
	for _, c := range [][2]string{
		{formatNumber(0), "0"}, {formatNumber(uint32(999)), "999"}, {formatNumber(1000), "1,000"}, {formatNumber(-123456), "-123,456"},
		{formatNumber(int64(math.MaxInt64)), "9,223,372,036,854,775,807"}, {formatNumber(nil), "0"},
		{string(en.distance(-time.Second)), "just now"}, {string(en.distance(119 * time.Second)), "1 minute ago"},
		{string(en.distance(47 * time.Hour)), "47 hours ago"}, {string(en.distance(time.Second - 30*day)), "in 30 days"},
		{string(en.distance(800 * day)), "2 years ago"}, {string(zh.distance(time.Minute)), "1 分钟前"},
		{string(en.duration(day)), "1 day"}, {string(en.duration(90 * time.Minute)), "90 minutes"},
		{shown(noon), "2027-01-04 12:00 UTC"}, {shown(timestamppb.New(noon)), "2027-01-04 12:00 UTC"}, {shown(noon.UnixNano()), "2027-01-04 12:00 UTC"},
		{shown(time.Time{}), "–"}, {shown((*timestamppb.Timestamp)(nil)), "–"}, {shown(0), "–"},
		{string(escapeInvisible([]byte("a\u202Egpj.exe\x1b[2J\u200B\xff\n镜像"))), "a‹U+202E›gpj.exe‹U+001B›[2J‹U+200B›\uFFFD\n镜像"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, expected %q", c[0], c[1])
		}
	}
}
