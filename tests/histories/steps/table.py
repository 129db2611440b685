"""The table of all steps. A step is a function that returns whether it took effect."""

STEPS = {}


def step(weight, **choices):
    """Register a step, with its frequency and the values of those arguments that only it has."""

    def register(function):
        function.weight, function.choices = weight, choices
        STEPS[function.__name__] = function
        return function

    return register
