from django.db import migrations, models


class Migration(migrations.Migration):
    operations = (
        migrations.CreateModel(
            "Order", [("number", models.BigAutoField(primary_key=True, serialize=False)), ("item", models.TextField())]
        ),
    )
