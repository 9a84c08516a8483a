package objectfile

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

func decode(t *testing.T, text string) (value map[string]any) {
	t.Helper()
	must(t, yaml.Unmarshal([]byte(text), &value))
	return value
}

func compileSchema(t *testing.T) *jsonschema.Schema {
	t.Helper()
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(Schema()))
	must(t, err)
	compiler := jsonschema.NewCompiler()
	must(t, compiler.AddResource("schema.json", document))
	schema, err := compiler.Compile("schema.json")
	must(t, err)
	return schema
}

// eachMapping calls visit for all mappings in a decoded document.
func eachMapping(value any, visit func(map[string]any)) {
	switch value := value.(type) {
	case map[string]any:
		visit(value)
		for _, key := range slices.Sorted(maps.Keys(value)) {
			eachMapping(value[key], visit)
		}
	case []any:
		for _, item := range value {
			eachMapping(item, visit)
		}
	}
}

// examples returns the file with every key, and its export.
func examples(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(everything)
	must(t, err)
	return []string{string(text), exportText(t, asListed(valid(t, load(everything))))}
}

func TestSchemaAcceptsExportsAndTheManual(t *testing.T) {
	schema, texts := compileSchema(t), examples(t)
	for _, page := range []string{"configuration-from-git", "../reference/apply-format", "rbac", "immutable-tags", "policies", "retention"} {
		text, err := os.ReadFile("../../../deploy/docs/admin/" + page + ".md")
		must(t, err)
		for _, block := range regexp.MustCompile("(?ms)^```yaml\n(.*?)^```$").FindAllStringSubmatch(string(text), -1) {
			if document := decode(t, block[1]); document["jobs"] == nil && document["gc"] == nil { // neither a pipeline nor a node's configuration
				texts = append(texts, block[1])
			}
		}
	}
	for _, text := range texts {
		if err := schema.Validate(decode(t, text)); err != nil {
			t.Errorf("%v in\n%s", err, text)
		}
	}
}

// TestSchemaAndParserAgree changes each mapping of the examples. It adds an unknown key, which makes the parser list the
// keys that it knows. It also removes each key, and gives it each value that the schema suggests for it.
func TestSchemaAndParserAgree(t *testing.T) {
	schema, texts := compileSchema(t), examples(t)
	inSchema, inParser, enums := map[string]bool{}, map[string]bool{}, map[string][]any{}
	eachMapping(decode(t, Schema()), func(m map[string]any) {
		properties, _ := m["properties"].(map[string]any)
		for key, property := range properties {
			values, _ := property.(map[string]any)["enum"].([]any)
			enums[key] = append(enums[key], values...)
		}
		if properties["projects"] != nil && properties["members"] != nil { // the parser recognizes these keys as a retention file
			properties = maps.Clone(properties)
			delete(properties, "schedule")
			delete(properties, "approve_above")
		}
		if properties != nil && properties["env"] == nil { // the parser does not list the keys of a reference
			inSchema[strings.Join(slices.Sorted(maps.Keys(properties)), ", ")] = true
		}
	})
	t.Chdir("testdata")
	listed := regexp.MustCompile(`got "zzzzzz", expected one of ([^(\n]*)`)
	check := func(document map[string]any) (problems string, schemaErr error) {
		text, err := json.Marshal(document)
		must(t, err)
		return problemText(loadText(string(text)).Problems), schema.Validate(document)
	}
	for _, text := range texts {
		for section, content := range decode(t, text) {
			document := map[string]any{section: content, "projects": decode(t, text)["projects"]}
			eachMapping(document, func(m map[string]any) {
				m["zzzzzz"] = "viewer"
				problems, schemaErr := check(document)
				if delete(m, "zzzzzz"); (problems == "") != (schemaErr == nil) {
					t.Errorf("with an unknown key in %v, the parser says %q, and the schema says %v", m, problems, schemaErr)
				}
				if keys := listed.FindStringSubmatch(problems); keys != nil {
					inParser[strings.Join(slices.Sorted(strings.SplitSeq(keys[1], ", ")), ", ")] = true
				}
				for key, value := range maps.Clone(m) {
					delete(m, key)
					if problems, schemaErr := check(document); problems == "" && schemaErr != nil {
						t.Errorf("only the schema requires %s in %v", key, m)
					}
					for _, m[key] = range enums[key] {
						if problems, _ := check(document); problems != "" {
							t.Errorf("the schema allows %s: %v, but: %s", key, m[key], problems)
						}
					}
					m[key] = value
				}
			})
		}
	}
	if !maps.Equal(inSchema, inParser) {
		t.Errorf("the schema has the keys\n%s\nbut the parser has\n%s",
			strings.Join(slices.Sorted(maps.Keys(inSchema)), "\n"), strings.Join(slices.Sorted(maps.Keys(inParser)), "\n"))
	}
	for _, role := range policy.Roles() {
		must(t, schema.Validate(decode(t, fmt.Sprintf("members: {a: {everybody: %s}}", role.Name))))
	}
}
