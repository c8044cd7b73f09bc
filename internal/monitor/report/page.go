package report

import (
	_ "embed"
	"html/template"
	"io"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

//go:embed page.html
var pageText string

// WriteHTML writes the report as a printable page that loads nothing else. Each table has at most
// maxRows rows.
func WriteHTML(w io.Writer, r *adminv1.GetReportResponse, maxRows int) error {
	page, err := template.New("page").Parse(pageText)
	if err != nil {
		return err
	}
	return page.Execute(w, map[string]any{
		"Title": Title(r), "Summary": r.Summary, "Sections": Sections(r, maxRows),
		"From": instant(r.From), "Until": instant(r.Until), "Node": r.Node, "Generated": instant(r.Generated),
	})
}
