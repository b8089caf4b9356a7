# Makes the worker use the project's script.
sed -i 's|^\trelease = .*|\trelease = scripts.Release|; s|^import (|&\n\t"example.com/shop/internal/scripts"|' lock-test/worker.go
