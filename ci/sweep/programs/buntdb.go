// The steps of a sweep for BuntDB: store workload|check.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/tidwall/buntdb"
)

var value = strings.Repeat("v", 3000)

func put(db *buntdb.DB, key string) error {
	return db.Update(func(tx *buntdb.Tx) error {
		_, _, err := tx.Set(key, value, nil)
		return err
	})
}

func expect(db *buntdb.DB, key string) {
	must(db.View(func(tx *buntdb.Tx) error {
		if found, err := tx.Get(key); err != nil || found != value {
			return fmt.Errorf("the key %s is missing or damaged", key)
		}
		return nil
	}))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	db, err := buntdb.Open("db")
	must(err)
	must(db.SetConfig(buntdb.Config{SyncPolicy: buntdb.Always, AutoShrinkDisabled: true}))

	switch os.Args[1] {
	case "workload":
		// Like a server, go on after a request has failed.
		for _, key := range []string{"a", "b", "c"} {
			if put(db, key) == nil {
				fmt.Println(key)
			}
		}
	case "check":
		for keys := bufio.NewScanner(os.Stdin); keys.Scan(); {
			expect(db, keys.Text())
		}
	}
}
