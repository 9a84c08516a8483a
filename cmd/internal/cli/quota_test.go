package cli

import "testing"

func TestASizeIsReadByItsUnitOrRefused(t *testing.T) {
	const refused = -1
	for text, want := range map[string]int64{
		"none": 0, "0": 0, "12": 12, "12 B": 12, "1.5 GiB": 3 << 29, "2Gi": 2 << 30, "1.5tb": 1.5e12,
		"": refused, "-1": refused, "1.5": refused, "0.1B": refused, "1,5GiB": refused, "5G": refused, "9999PiB": refused,
	} {
		l := quotaLimit{isSize: true}
		if err := l.Set(text); (err != nil) != (want == refused) || err == nil && l.n != want {
			t.Errorf("%q: got %d, %v", text, l.n, err)
		}
	}
}
