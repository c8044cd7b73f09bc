package metrics

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

const (
	rulesFile     = "../../../packaging/monitoring/prometheus-rules.yaml"
	dashboardFile = "../../../packaging/monitoring/grafana-dashboard.json"
)

// A query is a PromQL expression, with the text that shows the labels of its result.
type query struct {
	Expr   string
	Legend string `json:"legendFormat"`
}

func decodeFile(t *testing.T, path string, into any) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err == nil && strings.HasSuffix(path, ".json") {
		err = json.Unmarshal(text, into)
	} else if err == nil {
		err = yaml.Unmarshal(text, into)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func ruleQueries(t *testing.T) (all []query) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Expr        string
				Annotations struct{ Summary string }
			}
		}
	}
	decodeFile(t, rulesFile, &file)
	for _, r := range file.Groups[0].Rules {
		all = append(all, query{r.Expr, r.Annotations.Summary})
	}
	return all
}

// dashboardQueries returns the queries as Grafana sends them when all groups are selected.
func dashboardQueries(t *testing.T) (all []query) {
	var file struct {
		Panels     []struct{ Targets []query }
		Templating struct {
			List []struct{ Type, Query string }
		}
	}
	decodeFile(t, dashboardFile, &file)
	variables := strings.NewReplacer("$group", ".+", "$__rate_interval", "5m")
	for _, p := range file.Panels {
		for _, q := range p.Targets {
			all = append(all, query{variables.Replace(q.Expr), q.Legend})
		}
	}
	for _, v := range file.Templating.List {
		if v.Type == "query" {
			all = append(all, query{Expr: regexp.MustCompile(`^label_values\((\w+), (\w+)\)$`).ReplaceAllString(v.Query, "count by ($2) ($1)")})
		}
	}
	return all
}

// scrape returns the series that the daemon serves, such as redoubt_node_alive{node="t1"}.
func scrape() (series []string) {
	answer := httptest.NewRecorder()
	Handler(fixedStatus{}).ServeHTTP(answer, httptest.NewRequest("GET", "/metrics", nil))
	return regexp.MustCompile(`(?m)^redoubt_\w+(\{.*\})?`).FindAllString(answer.Body.String(), -1)
}

// captures returns the first group of each match.
func captures(pattern, text string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

func TestRulesAndDashboardUseMetricsThatExist(t *testing.T) {
	labelsOf := map[string][]string{"up": {"job", "instance"}}
	for _, s := range scrape() {
		if name, labels, _ := strings.Cut(s, "{"); labelsOf[name] == nil {
			labelsOf[name] = append(captures(`(\w+)="`, labels), labelsOf["up"]...)
		}
	}
	for _, q := range slices.Concat(ruleQueries(t), dashboardQueries(t)) {
		// Every metric of a query must have the labels by which the query groups, joins and names its results.
		shared := captures(`\{\{ ?(?:\$labels\.)?(\w+)`, q.Legend)
		for _, list := range captures(`\b(?:by|on|without|ignoring) ?\(([^)]*)\)`, q.Expr) {
			shared = append(shared, captures(`(\w+)`, list)...)
		}
		selectors := captures(`\b((?:redoubt_\w+|up\b)(?:\{[^}]*\})?)`, q.Expr)
		if len(selectors) == 0 {
			t.Errorf("%q uses no metric of Redoubt", q.Expr)
		}
		for _, selector := range selectors {
			name, matchers, _ := strings.Cut(selector, "{")
			if labelsOf[name] == nil {
				t.Errorf("%s: there is no metric %s", q.Expr, name)
			}
			for _, label := range append(captures(`(\w+) ?[=!]`, matchers), shared...) {
				if !slices.Contains(labelsOf[name], label) {
					t.Errorf("%s: %s has no label %s", q.Expr, name, label)
				}
			}
		}
	}
}

func promtool(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is not installed")
	}
	if out, err := exec.Command("promtool", args...).CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func TestPromtoolAcceptsTheRules(t *testing.T) {
	promtool(t, "check", "rules", "--lint-fatal", rulesFile)
	promtool(t, "test", "rules", "testdata/rules_test.yaml")
}

// Prometheus evaluates each query of the dashboard on the series of a scrape, and must get a result.
func TestPromtoolFindsDataForTheDashboard(t *testing.T) {
	test := "tests:\n- interval: 1m\n  input_series:\n"
	for _, s := range scrape() {
		test += fmt.Sprintf("  - {series: %q, values: 1+1x5}\n", s)
	}
	test += "  promql_expr_test:\n"
	for _, q := range dashboardQueries(t) {
		test += fmt.Sprintf("  - {expr: %q, eval_time: 5m, exp_samples: [{labels: '{}', value: 1}]}\n", "count("+q.Expr+") > bool 0")
	}
	path := filepath.Join(t.TempDir(), "dashboard.yaml")
	if err := os.WriteFile(path, []byte(test), 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "test", "rules", path)
}
