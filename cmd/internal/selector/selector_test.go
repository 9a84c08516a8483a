package selector

import "testing"

func TestSelectorsMatchAllTheirConditions(t *testing.T) {
	host := map[string]string{"name": "gpu-1", "zone": "a", "example.com/spot": ""}
	for text, want := range map[string]bool{
		"": true, " ": true, "name=gpu-1": true, "name==gpu-1": true, "name=gpu": false, "name=gpu-*": true, "zone = b | a ": true,
		"name=gpu-*, zone=b": false, "zone!=a": false, "zone!=b|c": true, "rack!=1": true, "rack=*": false, "rack=": false,
		"example.com/spot": true, "example.com/spot=": true, "!example.com/spot": false, "!rack": true, "rack": false,
	} {
		s, err := Parse(text)
		if got := s.Matches(func(key string) (string, bool) { v, ok := host[key]; return v, ok }); err != nil || got != want {
			t.Errorf("%q: got %v and %v, expected %v", text, got, err, want)
		}
	}
}

func TestMalformedSelectorsAreRejected(t *testing.T) {
	for _, text := range []string{"=a", "zone=a,", "gpu-*", "zone in (a)", "!", "!zone=a", "cores>4"} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
