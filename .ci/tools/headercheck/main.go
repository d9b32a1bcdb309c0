// Headercheck reports the if and switch headers that hide a state change, and fails if there are any.
//
//	headercheck FILE...
//
// A header may declare variables, and may assign the variables that its condition reads. A field or
// an element may only receive another result of the same call, as in "s.db, err = open()". Any other
// statement belongs on its own line, where a reader finds it. The initClause check of go-critic
// covers calls and increments, but no assignments.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"slices"
)

func main() {
	failed := false
	for _, path := range os.Args[1:] {
		positions, err := check(path, nil)
		if err != nil {
			fmt.Fprintln(os.Stderr, "headercheck:", err)
			os.Exit(2)
		}
		for _, p := range positions {
			fmt.Printf("%s: move this statement out of the header, to its own line\n", p)
			failed = true
		}
	}
	if failed {
		os.Exit(1)
	}
}

// check returns the positions of the hidden statements in a file. source is that of [parser.ParseFile].
func check(path string, source any) ([]token.Position, error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	var positions []token.Position
	for node := range ast.Preorder(file) {
		if init, conditions := header(node); init != nil && !prepares(init, conditions) {
			positions = append(positions, files.Position(init.Pos()))
		}
	}
	return positions, nil
}

// header returns the init statement of an if or switch statement, and the nodes that choose its branch.
func header(node ast.Node) (init ast.Stmt, conditions []ast.Node) {
	switch s := node.(type) {
	case *ast.IfStmt:
		return s.Init, []ast.Node{s.Cond}
	case *ast.TypeSwitchStmt:
		return s.Init, []ast.Node{s.Assign}
	case *ast.SwitchStmt:
		if s.Tag != nil {
			conditions = append(conditions, s.Tag)
		}
		for _, clause := range s.Body.List {
			for _, value := range clause.(*ast.CaseClause).List {
				conditions = append(conditions, value)
			}
		}
		return s.Init, conditions
	}
	return nil, nil
}

// prepares reports whether init only prepares the conditions.
func prepares(init ast.Stmt, conditions []ast.Node) bool {
	assignment, ok := init.(*ast.AssignStmt)
	if !ok || assignment.Tok != token.ASSIGN {
		return ok && assignment.Tok == token.DEFINE
	}

	read := map[string]bool{}
	for _, condition := range conditions {
		for node := range ast.Preorder(condition) {
			if name, ok := node.(*ast.Ident); ok {
				read[name.Name] = true
			}
		}
	}
	isRead := func(e ast.Expr) bool {
		name, isVariable := e.(*ast.Ident)
		return isVariable && read[name.Name]
	}
	if len(assignment.Rhs) == 1 { // as in "value, err = f()"
		return slices.ContainsFunc(assignment.Lhs, isRead)
	}
	return !slices.ContainsFunc(assignment.Lhs, func(e ast.Expr) bool { return !isRead(e) })
}
