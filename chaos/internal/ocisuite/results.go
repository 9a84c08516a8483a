package ocisuite

import (
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"
)

// Counts holds the totals of one or more runs, from the suite's JUnit file.
type Counts struct {
	Tests    int `xml:"tests,attr"`
	Failures int `xml:"failures,attr"`
	Errors   int `xml:"errors,attr"`
	Skipped  int `xml:"skipped,attr"`
	Disabled int `xml:"disabled,attr"`
}

// Add adds the totals of another run.
func (c *Counts) Add(o Counts) {
	c.Tests += o.Tests
	c.Failures += o.Failures
	c.Errors += o.Errors
	c.Skipped += o.Skipped
	c.Disabled += o.Disabled
}

func (c Counts) String() string {
	return fmt.Sprintf("%d tests, %d failed, %d errors, %d skipped, %d disabled", c.Tests, c.Failures, c.Errors, c.Skipped, c.Disabled)
}

// minTests is slightly below the size of a full run. A run with fewer tests has left something out.
const minTests = 980

// CheckResults reads the result files of a run. It returns an error unless every test, API and kind of data was enabled
// and passed.
func CheckResults(results string) (Counts, error) {
	var c Counts
	junit, err := os.ReadFile(filepath.Join(results, "junit.xml"))
	if err != nil {
		return c, fmt.Errorf("read results: %w", err)
	}
	if err := xml.Unmarshal(junit, &c); err != nil {
		return c, fmt.Errorf("decode results: %w", err)
	}
	var problems []error
	if c.Failures+c.Errors+c.Skipped+c.Disabled > 0 {
		problems = append(problems, fmt.Errorf("not all passed: %v", c))
	}
	if c.Tests < minTests {
		problems = append(problems, fmt.Errorf("only %d tests ran, expected at least %d", c.Tests, minTests))
	}
	summary, err := os.ReadFile(filepath.Join(results, "results.yaml"))
	if err != nil {
		return c, fmt.Errorf("read results: %w", err)
	}
	var r struct {
		Config struct {
			APIs yaml.Node `yaml:"apis"`
			Data yaml.Node `yaml:"data"`
		} `yaml:"config"`
		APIs map[string]string `yaml:"apis"`
		Data map[string]string `yaml:"data"`
	}
	if err := yaml.Unmarshal(summary, &r); err != nil {
		return c, fmt.Errorf("decode results: %w", err)
	}
	for _, group := range []map[string]string{r.APIs, r.Data} {
		if len(group) == 0 {
			problems = append(problems, errors.New("results name no API or no data"))
		}
		for name, status := range group {
			if status != "Pass" {
				problems = append(problems, fmt.Errorf("%s: %s", name, status))
			}
		}
	}
	for _, switches := range []*yaml.Node{&r.Config.APIs, &r.Config.Data} {
		if off := disabledOptions(switches, ""); len(off) > 0 || switches.IsZero() {
			problems = append(problems, fmt.Errorf("switched off: %v", off))
		}
	}
	return c, errors.Join(problems...)
}

func disabledOptions(n *yaml.Node, path string) (off []string) {
	if n.Kind == yaml.MappingNode {
		for i := 0; i+1 < len(n.Content); i += 2 {
			off = append(off, disabledOptions(n.Content[i+1], path+"."+n.Content[i].Value)...)
		}
		return off
	}
	if n.Value != "true" {
		off = append(off, path)
	}
	return off
}
