package cli

import (
	"slices"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// commonSetting is a row of the table with which the settings reference starts.
type commonSetting struct{ Key, Purpose, Default string }

// commonSettings returns the entries of common-settings.yml, with the defaults from the code.
func commonSettings(t *testing.T, all []config.KeyDoc) []commonSetting {
	t.Helper()
	var common []commonSetting
	readYAML(t, referenceSources+"common-settings.yml", &common)
	for row, setting := range common {
		i := slices.IndexFunc(all, func(key config.KeyDoc) bool { return key.Key == setting.Key && key.Class == "honoured" })
		if i < 0 {
			t.Fatalf("common-settings.yml lists %s, which is not a setting", setting.Key)
		}
		common[row].Default = all[i].Default
	}
	return common
}
