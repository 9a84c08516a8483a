// Package docpage reads commands, configuration and tables from the Markdown documentation, so that tests run what the pages
// say.
package docpage
