# Makes the worker use the project's script, and one of its dependencies.
sed -i 's/evaluate(RELEASE,/evaluate(shop.Scripts.release(),/; s/^import fencepost.*/&\nimport org.junit.jupiter.api.Test;/' lock-test/Worker.java
